"""Keeps the state of a sentinel in its configuration file: groups, clusters, known instances, epochs and votes.

    restore()    makes groups, clusters and epochs of the `sentinel ...` directives
    render()     returns the file's text with all directives about the state up to date; comments and order stay
    write()      replaces the file durably

restore() first takes the directives that start monitoring, so that their order in the file does not matter, as in
Redis. Some directives are Trivet's own:

    sentinel monitor-cluster NAME HOST PORT QUORUM
    sentinel cluster-shard CLUSTER ID HOST PORT      the latest known primary of a shard
    sentinel confirmed-replica NAME HOST PORT        a node that can expire
    sentinel missed-position NAME HOST PORT IDS      what a replica must reach before it is promoted
    sentinel vote NAME TOKEN JSON                    the vote on a record; it stays when the group is removed
"""

import errno
import re
from collections.abc import Callable, Sequence
from typing import Final

import attrs

from trivet_sentinel.config.options import (
    BadOption,
    check_script,
    find_row,
    port_number,
    positive_number,
    written_settings,
    yes_no,
)
from trivet_sentinel.config.process_options import GLOBAL_DIRECTIVES, Config, Directive
from trivet_sentinel.machine import clusters, groups
from trivet_sentinel.machine.state import Group, Options, Sentinel, Settings
from trivet_wire.addresses import Address
from trivet_wire.config_text import GENERATED_MARK, config_line, to_bytes, words_of
from trivet_wire.host.disk import Disk
from trivet_wire.host.file_lock import FileLock
from trivet_wire.lineage import format_lineage, parse_lineage
from trivet_wire.newer_options import OLDER_NAMES
from trivet_wire.record.messages import encode_votes, parse_vote

_NOT_REPLACEABLE: Final = (errno.EBUSY, errno.EXDEV, errno.EACCES, errno.EPERM)
# The options of SENTINEL CONFIG whose lines are those of a node, with their fields in Options.
_OWN_LINES: Final = {"loglevel": "loglevel", "server-secret": "server_secret"}


def restore(config: Config, sentinel: Sentinel) -> None:
    """Add the groups and clusters of the configuration to `sentinel`, with their saved state. Raises ConfigError."""
    directives = _without_old_includes(config.sentinel_directives)
    for table in (_MONITORING, _STATE):
        for directive in directives:
            name, arguments = directive.words[1].lower(), directive.words[2:]
            if name == "vote" or (name in _MONITORING) is not (table is _MONITORING):
                continue
            try:
                _restore_one(config.disk, sentinel, name, arguments)
            except BadOption as error:
                raise directive.error(str(error)) from error
    _restore_votes(sentinel, [directive for directive in directives if directive.words[1].lower() == "vote"])
    for group in sentinel.groups.values():
        # The links exist already, but the group's password comes in a later directive.
        groups.reconnect_nodes(sentinel, group)


def _without_old_includes(directives: list[Directive]) -> list[Directive]:
    """Leave out included directives that the main file repeats: render() has written the present state there."""
    own = {_key(directive.words[1:]) for directive in directives if not directive.is_included}
    return [one for one in directives if not one.is_included or _key(one.words[1:]) not in own]


def _restore_one(disk: Disk, sentinel: Sentinel, name: str, arguments: list[str]) -> None:
    row = find_row(name)
    if name in _MONITORING or name in _STATE:
        lowest, highest, handler = _MONITORING[name] if name in _MONITORING else _STATE[name]
        if not lowest <= len(arguments) <= highest:
            raise BadOption("Wrong number of arguments")
        handler(sentinel, arguments)
    elif row is not None:
        if len(arguments) != row.arity + 1:
            raise BadOption("Wrong number of arguments")
        for settings in settings_named(sentinel, arguments[0]):
            check_script(disk, row, arguments[1:])
            row.assign(settings, arguments[1:])
    else:
        raise BadOption("Unrecognized sentinel configuration statement.")


def settings_named(sentinel: Sentinel, name: str) -> list[Settings]:
    """Return the settings of the group `name`, or of the cluster `name` and all its shards. Raises BadOption."""
    if name in sentinel.clusters:
        cluster = sentinel.clusters[name]
        return [cluster.settings, *(group.settings for group in clusters.groups_of(sentinel, cluster))]
    return [_group_named(sentinel, name).settings]


def _group_named(sentinel: Sentinel, name: str) -> Group:
    if name not in sentinel.groups:
        raise BadOption("No such master with specified name.")
    return sentinel.groups[name]


def _restore_monitor(sentinel: Sentinel, arguments: list[str]) -> None:
    name, host, port, quorum = arguments
    check_new_name(sentinel, name)
    check_host(sentinel, host)
    # Redis ignores text after the digits, and scripts rely on that: `echo` of bash leaves the characters \n there.
    digits = re.sub(r"(?<=\d)\D.*", "", quorum)
    groups.add_group(sentinel, name, Address(host, port_number(port)), Settings(positive_quorum(digits)))


def _restore_cluster(sentinel: Sentinel, arguments: list[str]) -> None:
    name, host, port, quorum = arguments
    check_new_name(sentinel, name)
    check_host(sentinel, host)
    clusters.add_cluster(sentinel, name, Address(host, port_number(port)), Settings(positive_quorum(quorum)))


def check_new_name(sentinel: Sentinel, name: str) -> None:
    """Raise BadOption if `name` is taken or is not a valid name."""
    if name in sentinel.groups or name in sentinel.clusters:
        raise BadOption("Duplicate master name.")
    if not name or not all(character.isalnum() or character in "._-" for character in name):
        raise BadOption("Invalid master name.")


def check_host(sentinel: Sentinel, host: str) -> None:
    """Raise BadOption if `host` is a host name, but host names are not allowed (resolve-hostnames no)."""
    is_name = not all(character in "0123456789abcdefABCDEF.:" for character in host)
    if not host or (is_name and not sentinel.options.resolve_hostnames):
        raise BadOption("Invalid IP address or hostname specified")


def positive_quorum(text: str) -> int:
    """Return `text` as a quorum. Raises BadOption."""
    try:
        return positive_number(text)
    except BadOption as error:
        raise BadOption("Quorum must be 1 or greater.") from error


def _restore_shard(sentinel: Sentinel, arguments: list[str]) -> None:
    cluster_name, shard_id, host, port = arguments
    cluster = sentinel.clusters.get(cluster_name)
    if cluster is None:
        raise BadOption("No such cluster with specified name.")
    address = Address(host, port_number(port))
    settings = attrs.evolve(cluster.settings)
    name = f"{cluster_name}-{shard_id[:8]}"
    groups.add_group(sentinel, name, address, settings, cluster=cluster_name, shard_id=shard_id)
    cluster.known_addresses.append(address)


def _restore_replica(sentinel: Sentinel, arguments: list[str]) -> None:
    name, host, port = arguments
    group = _group_named(sentinel, name)
    address = Address(host, port_number(port))
    if sentinel.find_node(group, address) is None:
        group.replicas[address] = groups.new_node(sentinel, address, group.settings)
    if group.cluster:
        sentinel.clusters[group.cluster].known_addresses.append(address)


def _restore_confirmation(sentinel: Sentinel, arguments: list[str]) -> None:
    _restore_replica(sentinel, arguments)
    node = sentinel.find_node(_group_named(sentinel, arguments[0]), Address(arguments[1], port_number(arguments[2])))
    if node is not None:
        node.is_known_replica = True


def _restore_missed(sentinel: Sentinel, arguments: list[str]) -> None:
    name, host, port, text = arguments
    try:
        missed = parse_lineage(text)
    except ValueError as error:
        raise BadOption("a position has the form REPLICATION-ID:OFFSET") from error
    _restore_replica(sentinel, [name, host, port])
    node = sentinel.find_node(_group_named(sentinel, name), Address(host, port_number(port)))
    if node is not None:
        node.missed = missed


def _restore_peer(sentinel: Sentinel, arguments: list[str]) -> None:
    name, host, port, run_id = arguments
    groups.add_peer(sentinel, _group_named(sentinel, name), run_id, Address(host, port_number(port)))


def _restore_config_epoch(sentinel: Sentinel, arguments: list[str]) -> None:
    group = _group_named(sentinel, arguments[0])
    group.config_epoch, group.is_from_template = _epoch(sentinel, arguments[1]), False


def _restore_leader_epoch(sentinel: Sentinel, arguments: list[str]) -> None:
    _group_named(sentinel, arguments[0]).leader_epoch = _epoch(sentinel, arguments[1])


def _restore_current_epoch(sentinel: Sentinel, arguments: list[str]) -> None:
    _epoch(sentinel, arguments[0])


def _restore_votes(sentinel: Sentinel, directives: list[Directive]) -> None:
    """Raises ConfigError."""
    for directive in directives:
        try:
            name, sentinel.vote_token, vote = directive.words[2:]
            sentinel.votes[name] = parse_vote(vote, sentinel.vote_token, len(directives))
        except ValueError as error:
            advice = "Remove all 'sentinel vote' lines, then replace this voter"
            raise directive.error(f"This vote is damaged, or another one is missing ({error}). {advice}") from error


def _epoch(sentinel: Sentinel, text: str) -> int:
    """Return `text` as an epoch, and raise the current epoch to it. Raises BadOption."""
    if not text.isascii() or not text.isdigit():
        raise BadOption("an epoch is a natural number")
    sentinel.current_epoch = max(sentinel.current_epoch, int(text))
    return int(text)


Restorer = Callable[[Sentinel, list[str]], None]
_MONITORING: Final[dict[str, tuple[int, int, Restorer]]] = {
    "monitor": (4, 4, _restore_monitor),
    "monitor-cluster": (4, 4, _restore_cluster),
    "cluster-shard": (4, 4, _restore_shard),
}
_STATE: Final[dict[str, tuple[int, int, Restorer]]] = {
    "known-replica": (3, 3, _restore_replica),
    "known-slave": (3, 3, _restore_replica),
    "confirmed-replica": (3, 3, _restore_confirmation),
    "missed-position": (4, 4, _restore_missed),
    "known-sentinel": (4, 4, _restore_peer),
    "config-epoch": (2, 2, _restore_config_epoch),
    "leader-epoch": (2, 2, _restore_leader_epoch),
    "current-epoch": (1, 1, _restore_current_epoch),
}


def render(
    lines: list[str], sentinel: Sentinel, user_lines: Sequence[str] = (), included: Sequence[list[str]] = ()
) -> str:
    """Return the file's new text: its `lines`, with the current directives `sentinel`, `user`, and those of _OWN_LINES.

    An option that an `included` directive sets to another value gets a line even for its default, or the included
    value would return. Global options apply in the order of their lines, so such a line goes to the end.
    """
    state = _state_words(sentinel)
    keys, overridden = set(map(_key, state)), {_key(words): words[1:] for words in included}
    defaults = [_default_words(sentinel, key) for key in overridden if key not in keys]
    defaults = [words for words in defaults if words and words[1:] != overridden[_key(words)]]
    fresh = {_key(words): config_line("sentinel", *words) for words in defaults + state}
    fresh.update({("user", line.split(" ")[1]): line for line in user_lines})
    own = {name: config_line(name, getattr(sentinel.options, field)) for name, field in _OWN_LINES.items()}
    for name, field in _OWN_LINES.items():
        if getattr(sentinel.options, field) != getattr(Options(), field):
            fresh[name,] = own[name]
    rendered = []
    for line in lines:
        words = words_of(line) or []
        kind = words[0].lower() if len(words) > 1 and not line.lstrip().startswith("#") else ""
        if kind in own:
            rendered.append(fresh.pop((kind,), own[kind]))
        elif kind not in ("sentinel", "user"):
            rendered.append(line)
        elif words[1].lower() in GLOBAL_DIRECTIVES and _key(words[1:]) in overridden:
            continue
        elif replacement := fresh.pop(_key(words[1:]) if kind == "sentinel" else ("user", words[1]), None):
            rendered.append(replacement)
    if fresh and GENERATED_MARK not in rendered:
        rendered += ["", GENERATED_MARK]
    return "\n".join([*rendered, *fresh.values()]) + "\n"


def _default_words(sentinel: Sentinel, key: tuple[str, ...]) -> list[str]:
    """Return the directive for an option that needs no line otherwise, or nothing if `key` is not of an option."""
    if key[0] in GLOBAL_DIRECTIVES:
        value = getattr(sentinel.options, key[0].replace("-", "_"))
    elif (row := find_row(key[0])) and (key[1] in sentinel.groups or key[1] in sentinel.clusters):
        value = getattr(settings_named(sentinel, key[1])[0], row.field)
    else:
        return []
    if isinstance(value, dict):
        value = value.get(key[2].lower(), key[2])
    return [*key, yes_no(value) if isinstance(value, bool) else str(value)]


def _key(words: list[str]) -> tuple[str, ...]:
    """Return the words that identify a directive, without its values."""
    name = "known-replica" if words[0].lower() == "known-slave" else words[0].lower()
    name = OLDER_NAMES.get(name, name)
    key_lengths = {
        "known-replica": 4,
        "confirmed-replica": 4,
        "missed-position": 4,
        "known-sentinel": 4,
        "rename-command": 3,
        "cluster-shard": 3,
    }
    has_no_name = name in GLOBAL_DIRECTIVES or name == "current-epoch"
    return (name, *words[1 : 1 if has_no_name else key_lengths.get(name, 2)])


def _state_words(sentinel: Sentinel) -> list[list[str]]:
    lines = [["myid", sentinel.my_id], *_option_words(sentinel.options), ["current-epoch", str(sentinel.current_epoch)]]
    for cluster in sentinel.clusters.values():
        seed = cluster.seed
        lines.append(["monitor-cluster", cluster.name, seed.host, str(seed.port), str(cluster.settings.quorum)])
        lines += [_named(words, cluster.name) for words in written_settings(cluster.settings)]
    for group in sentinel.groups.values():
        lines += _group_words(sentinel, group)
    token = sentinel.vote_token
    return lines + [["vote", name, token, text] for name, text in encode_votes(sentinel.votes, token).items()]


def _named(words: list[str], name: str) -> list[str]:
    return [words[0], name, *words[1:]]


def _option_words(options: Options) -> list[list[str]]:
    lines = []
    if options.announce_ip:
        lines.append(["announce-ip", options.announce_ip])
    if options.announce_port:
        lines.append(["announce-port", str(options.announce_port)])
    for name, value, default in (
        ("resolve-hostnames", options.resolve_hostnames, True),
        ("announce-hostnames", options.announce_hostnames, False),
        ("deny-scripts-reconfig", options.deny_scripts_reconfig, True),
    ):
        if value is not default:
            lines.append([name, yes_no(value)])
    for name, text in (("sentinel-user", options.sentinel_user), ("sentinel-pass", options.sentinel_pass)):
        if text:
            lines.append([name, text])
    return lines


def _group_words(sentinel: Sentinel, group: Group) -> list[list[str]]:
    primary = group.current_primary().address
    place = [primary.host, str(primary.port)]
    settings = written_settings(group.settings)
    if group.cluster:
        lines = [["cluster-shard", group.cluster, group.shard_id, *place]]
        common = written_settings(sentinel.clusters[group.cluster].settings)
        settings = [words for words in settings if words not in common]
    else:
        lines = [["monitor", group.name, *place, str(group.settings.quorum)]]
    lines += [_named(words, group.name) for words in settings]
    lines.append(["config-epoch", group.name, str(group.config_epoch)])
    lines.append(["leader-epoch", group.name, str(group.leader_epoch)])
    for node in group.nodes():
        if node.address != primary:
            lines.append(["known-replica", group.name, node.address.host, str(node.address.port)])
            if group.settings.forget_replicas_after_ms and node.is_known_replica:
                lines.append(["confirmed-replica", *lines[-1][1:]])
            if node.missed:
                lines.append(["missed-position", *lines[-1][1:], format_lineage(node.missed)])
    for peer in group.peers.values():
        lines.append(["known-sentinel", group.name, peer.address.host, str(peer.address.port), peer.run_id])
    return lines


def write(disk: Disk, file: FileLock, text: str) -> None:
    """Replace the locked configuration file durably. Raises OSError.

    If the file cannot be replaced, because it is a mount point in a container, overwrite it.
    """
    data = to_bytes(text)
    try:
        file.replace([data])
    except OSError as error:
        if error.errno not in _NOT_REPLACEABLE:
            raise
        with disk.open(file.path, "wb") as mounted:
            disk.write_all(mounted, [data])
            disk.sync(mounted)


def seems_writable(disk: Disk, file: FileLock) -> bool:
    """Return whether write() has the permission and the room. This neither changes the file nor waits for an fsync."""
    try:
        with disk.open(file.path, "r+b") as current:
            size_bytes = disk.size(current)
    except OSError:
        return False
    trial_path = disk.temporary_path(file.path)
    try:
        with disk.open(trial_path, "wb") as trial:
            disk.write_all(trial, [bytes(size_bytes)])
    except OSError as error:
        return error.errno in _NOT_REPLACEABLE
    finally:
        disk.delete_if_possible(trial_path)
    return True
