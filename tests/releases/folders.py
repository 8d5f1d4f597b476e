"""The stored data folder of each release, in stored/. write_folder.py has let the release itself write it.

NAME.tar.gz has the files. An archive keeps their modes, times and line ends, which git would not. NAME.json has the
expected content: for each server, the reads and the replies that the release gave before it stopped.

    directory     since  has
    snapshot      0.1    dump.rdb, and a configuration after CONFIG REWRITE
    cluster       0.1    the directory of `trivet up`, with synchronous replication since 0.3
    append-only   0.2    the append-only directory of a killed node, and an ACL file
    backup        0.3    a backup of the cluster
    container     0.9    the volumes of a node and a sentinel
    both-files    0.11   the snapshot and the append-only directory of a killed node with the default settings
    async-cluster 0.11   the directory of `trivet up --no-sync`, with a secret for the bus
"""

import hashlib
import json
import tarfile
from pathlib import Path
from typing import Any

from tests.releases.versions import Version
from tests.support.processes import ServerProcess, call, free_port
from trivet_wire.reply_parsing import as_dict

STORED = Path(__file__).with_name("stored")
# The releases that have a folder, oldest first.
NAMES = sorted((path.stem for path in STORED.glob("*.json")), key=lambda name: list(map(int, name.split("."))))
# Where the files were written, and the ports in the cluster's files. Tests replace both.
ORIGIN = Path("/tmp/trivet-example")
FIRST_PORT = 21700
SENTINEL_OFFSET = 10
PRIMARIES = 2
CONTAINER_VARIABLES = ("TRIVET_HOST_ID=example", "TRIVET_SETTINGS=--maxclients 400")
_SHOWN_MAX = 100
# The image's entry point, with the working directory as its volume and the directory above for its templates.
_ENTRY_POINT = """
import pathlib, sys
from trivet_deploy import cli
from trivet_deploy.cli import container
container.DATA, container.TEMPLATES = pathlib.Path.cwd(), pathlib.Path("..")
container.container.USERS_FILE = "saved-users.acl"
kind, *options = sys.argv[1:]
sys.exit(cli.main([kind, *container._SERVERS[kind](str(container.DATA / f"{kind}.conf"), *options)]))
"""


def has(name: str, since: str) -> bool:
    return list(map(int, name.split("."))) >= list(map(int, since.split(".")))


def unpack(name: str, directory: Path) -> dict[str, Any]:
    """Put the files of a release into `directory`, and return their expected content."""
    with tarfile.open(STORED / f"{name}.tar.gz") as archive:
        # The modes must stay as they are.
        archive.extraction_filter = lambda member, _: member
        archive.extractall(directory)
    return json.loads((STORED / f"{name}.json").read_text())


def node_in(version: Version, directory: Path, *variables: str) -> ServerProcess:
    """Return the node of `directory`, on a free port. It is not started."""
    port = free_port()
    options = ["--port", str(port), "--dir", str(directory)]
    return ServerProcess(
        ["env", *variables, *version.trivet, "node", str(directory / "node.conf"), *options], port, directory
    )


def container_in(version: Version, directory: Path, *variables: str) -> ServerProcess:
    """Return the server of a volume, which is named `node` or `sentinel`. It is not started."""
    port = free_port()
    options = ["--port", str(port), "--dir", str(directory)]
    return ServerProcess(
        ["env", *variables, *version.python, "-c", _ENTRY_POINT, directory.name, *options], port, directory
    )


def content(port: int, reads: Any) -> dict[str, str]:
    """Return the reply to each read as a text. A long one ends in its digest."""
    found = {}
    for read in reads:
        reply = call(port, *read.split())
        text = repr(sorted(as_dict(reply).items()) if read.startswith("HGETALL") and isinstance(reply, list) else reply)
        found[read] = (
            text if len(text) <= _SHOWN_MAX else f"{text[:60]}... {hashlib.sha256(text.encode()).hexdigest()[:16]}"
        )
    return found
