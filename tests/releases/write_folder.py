"""`python -m tests.releases.write_folder NAME COMMIT` lets a release write its data folder: see folders.py.

It needs Linux and libfaketime. When a release stores something new, write that here, and read it back.
"""

import json
import re
import shutil
import socket
import sys
import tarfile
import time

from tests.releases.folders import (
    CONTAINER_VARIABLES,
    FIRST_PORT,
    ORIGIN,
    PRIMARIES,
    SENTINEL_OFFSET,
    STORED,
    container_in,
    content,
    has,
    node_in,
)
from tests.releases.servers import TIMEOUT_S, running
from tests.releases.versions import install_commit, output_of
from tests.support.processes import HOST, call, read_replies, wait_until
from tests.support.servers import info
from trivet_deploy.faults import clock
from trivet_wire.connection import ErrorReply

# In the year 2096.
LATER_MS = 4_000_000_000_000
LIBRARY = "#!lua name=shop\nredis.register_function('answer', function() return 42 end)"
# A hash tag for each primary.
TAGS = ("{b}", "{a}")


def run(port, *commands):
    replies = [call(port, *command) for command in commands]
    assert not [reply for reply in replies if isinstance(reply, ErrorReply)], replies


def fill(port, tag, sizes=(4, 1200)):
    """Write values of all types, in their small and their large encoding. Return the reads."""
    run(port, ("FUNCTION", "LOAD", "REPLACE", LIBRARY))
    reads = ["FCALL answer 0", "DBSIZE"]
    for size in sizes:
        words = [b"\xff\r\n%d" % number for number in range(size)]
        text, items, members, numbers, fields, scores, events = (f"{tag}:{size}:{number}" for number in range(7))
        run(
            port,
            ("SET", text, b"".join(words), "PXAT", LATER_MS),
            ("RPUSH", items, *words),
            ("SADD", members, *words),
            ("SADD", numbers, *range(size)),
            ("HSET", fields, *words, "brief", 1),
            ("HPEXPIREAT", fields, LATER_MS, "FIELDS", 1, "brief"),
            ("ZADD", scores, *[number / 8 for number in range(size)]),
            ("XADD", events, "1-1", *words),
            ("XGROUP", "CREATE", events, "group", 0),
            ("XREADGROUP", "GROUP", "group", "reader", "STREAMS", events, ">"),
        )
        reads += [
            *(f"GET {text}", f"PEXPIRETIME {text}", f"LRANGE {items} 0 -1", f"SORT {members} ALPHA", f"SORT {numbers}"),
            *(f"HGETALL {fields}", f"HPEXPIRETIME {fields} FIELDS 1 brief", f"ZRANGE {scores} 0 -1 WITHSCORES"),
            *(f"XRANGE {events} - +", f"XPENDING {events} group"),
        ]
    return reads


def add_users(port):
    # Since 0.10, the second selector is saved with quotes.
    run(port, ("ACL", "SETUSER", "ada", "on", ">x", "~a:*", "+get", "(%R~b:* +strlen)", "(~c) +get)"))
    return ["ACL USERS", *(f"ACL DRYRUN ada {command}" for command in ("GET a:1", "STRLEN b:1", "GET c)"))]


def add_receipts(port, tag):
    """The receipt of the large reply refers to its key since 0.6."""
    run(port, ("SET", f"{tag}:large", "x" * 5000))
    with socket.create_connection((HOST, port), TIMEOUT_S) as connection:
        connection.sendall(f"RECEIPTS OPEN\r\nINCR {tag}:count\r\nGETEX {tag}:large PXAT {LATER_MS}\r\n".encode())
        session = read_replies(connection, 3)[0].decode()
    return [f"RECEIPTS RESUME {session} 0 2"]


def add_documents(port, tag):
    run(
        port,
        ("JSON.SET", f"{tag}:book", "$", '{"year":1999,"tags":["é",1.5,null]}'),
        (
            "FT.CREATE",
            f"{tag}-index",
            "ON",
            "JSON",
            "PREFIX",
            1,
            f"{tag}:",
            "SCHEMA",
            "$.year",
            "AS",
            "year",
            "NUMERIC",
        ),
        ("FT.ALIASADD", f"{tag}-alias", f"{tag}-index"),
    )
    return [f"JSON.GET {tag}:book", f"FT.SEARCH {tag}-alias * NOCONTENT"]


def fill_node(name, port, tag):
    reads = fill(port, tag)
    for since, add in (("0.5", add_receipts), ("0.6", add_documents)):
        reads += add(port, tag) if has(name, since) else []
    return reads


def directory_with(name, *lines):
    directory = ORIGIN / name
    directory.mkdir()
    (directory / "node.conf").write_text("\n".join([f"bind {HOST}", *lines, ""]))
    return directory


def write_snapshot(name, release):
    with running(node_in(release, directory_with("snapshot", "appendonly no"))) as (node,):
        reads = [*fill_node(name, node.port, "saved"), "CONFIG GET masterauth"]
        reads += add_users(node.port) if has(name, "0.2") else []
        run(node.port, ("CONFIG", "SET", "masterauth", 'a "b" é'), ("CONFIG", "REWRITE"))
        expected = content(node.port, reads)
        assert node.stop() == 0
    return {"snapshot": expected}


def write_append_only(name, release):
    history = [f"aof-history-seconds {2**31 - 1}"] if has(name, "0.7") else []
    directory = directory_with("append-only", "appendonly yes", "appendfsync always", "aclfile users.acl", *history)
    (directory / "users.acl").touch()
    variables = [f"{variable}={value}" for variable, value in clock.prepare(ORIGIN).items()]
    clock.set_offset(ORIGIN, -60)
    expected = {}
    with running(node_in(release, directory, *variables)) as (node,):
        if history:
            reads = fill(node.port, "flushed")
            expected["history"] = content(node.port, reads)
            time.sleep(0.1)
            seconds, microseconds = node.call("TIME")
            expected["history-until-ms"] = int(seconds) * 1000 + int(microseconds) // 1000
            time.sleep(0.1)
            # Since 0.11, the history names the client that deletes, and the keys that it has not found.
            run(node.port, ("DEL", "flushed:4:0"), ("DEL", "absent"), ["FLUSHALL"])
        reads = fill_node(name, node.port, "base") + add_users(node.port)
        run(node.port, ["BGREWRITEAOF"], ("ACL", "SAVE"))
        wait_until(lambda: info(node, "persistence")["aof_rewrite_in_progress"] == "0", TIMEOUT_S, "the rewrite ends")
        # Since 0.8, this leaves a mark in the history.
        clock.set_offset(ORIGIN, 0)
        wait_until(lambda: int(node.call("TIME")[0]) > time.time() - 30, TIMEOUT_S, "the clock steps")
        time.sleep(0.5)
        reads += fill_node(name, node.port, "appended")
        expected["append-only"] = content(node.port, reads)
    return expected


def write_both_files(_, release):
    """A killed node without replicas or a history. Its snapshot lacks the last writes, and a note names it."""
    with running(node_in(release, directory_with("both-files"))) as (node,):
        reads = fill(node.port, "saved", sizes=[4])
        run(node.port, ["SAVE"])
        reads += fill(node.port, "appended", sizes=[4])
        return {"both-files": content(node.port, reads)}


def write_cluster(name, release):
    directory, sentinel_port = ORIGIN / "cluster", FIRST_PORT + SENTINEL_OFFSET
    options = ["--primaries", PRIMARIES, "--port", FIRST_PORT, "--sentinel-port", sentinel_port]
    options += ["--set", "maxclients=500"] if has(name, "0.2") else []
    # Since 0.11, that is the default, which the nodes then save.
    options += ["--sync"] if has(name, "0.3") and not has(name, "0.11") else []
    options += ["--set", "host-id=example", "--set", "availability-zone=north"] if has(name, "0.4") else []
    expected = {"cluster": [], "backup": []}
    try:
        output_of(*release.trivet, "up", "--detach", "--dir", directory, *options)
        for port, tag in enumerate(TAGS, FIRST_PORT):
            reads = fill(port, tag, sizes=[4])
            expected["backup"].append(content(port, reads))
            expected["cluster"].append(content(port, [*reads, "CONFIG GET maxclients"]))
            assert call(port, "WAIT", 1, 0) == 1
        expected["node-ids"] = [call(FIRST_PORT + index, "CLUSTER", "MYID").decode() for index in range(2 * PRIMARIES)]
        expected["sentinel"] = content(sentinel_port, ["SENTINEL MYID"])
        if has(name, "0.3"):
            output_of(*release.trivet, "backup", f"{HOST}:{FIRST_PORT}", ORIGIN / "backup")
        else:
            del expected["backup"]
    finally:
        output_of(*release.trivet, "down", "--dir", directory)
    return expected


def write_async_cluster(_, release):
    """Only the saved mode keeps the next `trivet up` from making this cluster synchronous."""
    directory = ORIGIN / "async-cluster"
    options = ["--primaries", 1, "--port", FIRST_PORT, "--sentinel-port", FIRST_PORT + SENTINEL_OFFSET, "--no-sync"]
    # A node that has proven the secret gets the mark `proven` in nodes.conf.
    options += ["--set", "cluster-secret=example"]
    try:
        output_of(*release.trivet, "up", "--detach", "--dir", directory, *options)
        expected = content(FIRST_PORT, [*fill(FIRST_PORT, "async", sizes=[4]), "CONFIG GET replication-mode"])
        assert call(FIRST_PORT, "WAIT", 1, 0) == 1
    finally:
        output_of(*release.trivet, "down", "--dir", directory)
    return {"async-cluster": expected}


def write_container(_, release):
    directory = directory_with("container", "appendonly yes")
    (directory / "sentinel.conf").write_text(f"bind {HOST}\nsentinel monitor trivet {HOST} {FIRST_PORT} 2\n")
    servers = [container_in(release, directory / kind, *CONTAINER_VARIABLES) for kind in ("node", "sentinel")]
    with running(*servers) as (node, sentinel):
        reads = [*fill(node.port, "volume", sizes=[4]), *add_users(node.port), "CONFIG GET maxmemory"]
        run(node.port, ("CONFIG", "SET", "maxmemory", "1gb"), ("CONFIG", "REWRITE"))
        expected = {
            "container": content(node.port, reads),
            "container-sentinel": content(sentinel.port, ["SENTINEL MYID"]),
        }
        assert node.stop() == sentinel.stop() == 0
    return expected


def without_owner(member):
    """Logs are no data, and name the machine's paths."""
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return None if re.search(r"[./]log$", member.name) else member


def main(name, commit):
    release = install_commit(commit)
    writers = {"0.1": [write_snapshot, write_cluster], "0.2": [write_append_only], "0.9": [write_container]}
    writers["0.11"] = [write_both_files, write_async_cluster]
    expected = {}
    ORIGIN.mkdir()
    try:
        for since, functions in writers.items():
            for write in functions if has(name, since) else ():
                expected |= write(name, release)
        assert '"ErrorReply' not in json.dumps(expected), expected
        with tarfile.open(STORED / f"{name}.tar.gz", "w:gz") as archive:
            for directory in sorted(path for path in ORIGIN.iterdir() if path.is_dir()):
                archive.add(directory, directory.name, filter=without_owner)
    finally:
        shutil.rmtree(ORIGIN)
    (STORED / f"{name}.json").write_text(json.dumps(expected, indent=1) + "\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
