import sys

from tests.support.wine import windows_python

with windows_python(*sys.argv[1:]) as process:
    process.stdin.close()
    for line in process.stdout:
        sys.stdout.write(line)
        sys.stdout.flush()
    sys.exit(process.wait())
