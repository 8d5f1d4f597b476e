"""Makes the same random calls on the sockets and pollers of quick_io.c and on those of Python, with sanitizers."""

import argparse
import contextlib
import importlib
import random
import resource
import select
import socket
import sys
from pathlib import Path

from tests.fuzz.sanitizers import add_options, run_sanitized, seeds
from trivet_wire import process

# Around the size of the module's buffer, and around the number of events that one poll returns.
SIZES = (1, 100, 16 * 1024 - 1, 16 * 1024, 16 * 1024 + 1, 1024 * 1024)
COUNTS = (1, 1, 2, 2, 5, 5, 20, 20, 1024, 1100)
MASKS = (0, select.EPOLLIN, select.EPOLLOUT, select.EPOLLIN | select.EPOLLOUT)


def outcomes(seed, make_socket, poller, poll):
    """Return the result or the error of each call that the seed chooses."""
    rng = random.Random(seed)
    results = []
    with contextlib.ExitStack() as stack:
        stack.callback(poller.close)
        ends = []
        for _ in range(rng.choice(COUNTS)):
            for plain in socket.socketpair():
                ends.append(make_socket(plain.family, plain.type, 0, plain.detach()))
                stack.callback(ends[-1].close)
                ends[-1].setblocking(False)
            poller.register(ends[-1].fileno(), select.EPOLLIN | select.EPOLLOUT)
        descriptors = [end.fileno() for end in ends]
        places = {descriptor: place for place, descriptor in enumerate(descriptors)}
        for _ in range(200):
            place = rng.randrange(len(ends))
            end, descriptor = ends[place], descriptors[place]
            calls = [
                (end.send, rng.choice((rng.randbytes(251) * rng.choice((0, 1, 66, 2000)),) * 9 + ("text",))),
                (end.recv, rng.choice((*SIZES, -1, 2**70, None))),
                (poller.register, descriptor, rng.choice(MASKS)),
                (poller.modify, descriptor, rng.choice((*MASKS, "text"))),
                (poller.unregister, descriptor),
                (lambda: [(places[ready], mask) for ready, mask in poll(0)],),
                (end.close,),
            ]
            function, *arguments = rng.choices(calls, (20, 20, 5, 5, 3, 5, 0.3))[0]
            try:
                results.append(function(*arguments))
            except OSError as error:
                results.append(("error", error.errno))
            except (TypeError, ValueError, OverflowError) as error:
                results.append(type(error))
    return results


def main():
    """Run the command line. The exit status is 0 if neither the comparison nor a sanitizer has found a fault."""
    parser = argparse.ArgumentParser(description=__doc__)
    add_options(parser, seconds=10)
    options = parser.parse_args()
    if options.built is None:
        source = Path(__file__).parents[2] / "wire/trivet_wire/process/quick_io.c"
        return run_sanitized("tests.fuzz.quick_io", [source], "quick_io")
    process.__path__.insert(0, options.built)
    module = importlib.import_module("trivet_wire.process.quick_io")
    assert module.__file__.startswith(options.built), "the module without sanitizers was imported earlier"
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    count = 0
    for seed in seeds(options):
        quick, plain = module.Poller(), select.epoll()
        results = outcomes(seed, module.Socket, quick, quick.poll)
        if results != outcomes(seed, socket.SocketType, plain, lambda wait_s, plain=plain: plain.poll(wait_s, 1024)):
            sys.stdout.write(f"The results differ for the seed {seed}.\n")
            return 1
        count += 1
    sys.stdout.write(f"The results are the same for {count} seeds.\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
