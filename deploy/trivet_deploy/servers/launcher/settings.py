"""The settings of `trivet up --set`. They are in the nodes' configuration files, so the last change stands.

    Options.settings            are given, and not in the files yet. Releases before 0.5 have left them there for ever
    ClusterPlan.saved_settings  have been written. They say what a node gets whose file is lost, and nothing else

A setting replaces the lines that it outdates, and stands at the end of the file.
"""

import contextlib
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Final

import attrs

from trivet_deploy.model.info import MODE_SETTING
from trivet_deploy.model.settings import APPENDFSYNC
from trivet_deploy.servers.launcher.folders import config_path, edited, saved_mode, write_private
from trivet_deploy.servers.launcher.plan import (
    NO_FAILOVER_NAMES,
    ClusterPlan,
    NodePlan,
    ServerPlan,
    Setting,
    default_settings,
    sync_obstacle,
)
from trivet_node.config import in_sync
from trivet_node.config.loading import ConfigError, load_config
from trivet_node.config.settings import SETTINGS
from trivet_node.server.users.lines import unpacked
from trivet_node.server.users.machine import SavedUsers
from trivet_wire.acl.users import password_hash
from trivet_wire.config_text import (
    Line,
    config_line,
    config_lines,
    file_text,
    lines_of,
    setting_lines,
    to_bytes,
    words_of,
)
from trivet_wire.json_messages import convert, load_checked
from trivet_wire.newer_options import OLDER_NAMES
from trivet_wire.record.messages import version_of

# A file can have several lines of these, for different commands, users, files or classes of clients.
_ONE_FOR_EACH_SUBJECT: Final = ("rename-command", "user", "include", "client-output-buffer-limit")

# What a line decides: a setting by its main name, or a directive with its first argument.
_Subject = tuple[str, ...]
_Words = list[str]


def save_given(folder: Path, plan: ClusterPlan, new: Collection[NodePlan]) -> ClusterPlan:
    """Write the given settings to the files of all nodes, and return the plan after that. Raises OSError.

    The `new` nodes have just got a file. They also get the earlier settings, with the values that other nodes have now.
    """
    given, earlier = _lines(plan.options.settings), _lines(plan.saved_settings)
    existing = [node for node in plan.own_nodes if config_path(folder, node).exists()]
    if model := next((node for node in plan.nodes if node in existing and node not in new), None):
        inherited = _saved(folder, model, _subjects(earlier))
    else:
        inherited = earlier
    for node in existing:
        if node in new:
            _replace(folder, node, _subjects(earlier), inherited, durably=False)
        defaults = [words for words in _lines(default_settings(plan)) if not _saved(folder, node, _subjects([words]))]
        lines = [words for words in defaults if _subject(words) not in _subjects(given)] + given
        _replace(folder, node, _subjects(lines), lines, durably=node not in new)
    options = attrs.evolve(plan.options, settings=())
    return attrs.evolve(plan, options=options, saved_settings=merged(plan.saved_settings, plan.options.settings))


def merged(earlier: Sequence[Setting], later: Sequence[Setting]) -> tuple[Setting, ...]:
    """Return the `later` settings, after those `earlier` ones that they do not replace."""
    replaced = _subjects(_lines(later))
    return (*(pair for pair in earlier if replaced.isdisjoint(_subjects(_lines([pair])))), *later)


def prepare_undo(folder: Path, plan: ClusterPlan, settings: Iterable[Setting]) -> Callable[[], None]:
    """Return a function that takes back what save_given() will write for `settings`. Both raise OSError."""
    subjects = _subjects(_lines(settings))
    before = {node: _saved(folder, node, subjects) for node in plan.own_nodes if config_path(folder, node).exists()}

    def undo() -> None:
        for node in plan.own_nodes if subjects else ():
            if node in before:
                _replace(folder, node, subjects, before[node])
            else:
                config_path(folder, node).unlink(missing_ok=True)

    return undo


def would_change(folder: Path, plan: ClusterPlan, settings: Iterable[Setting]) -> bool:
    """Return whether `settings` differ from those with which a node would start."""
    wanted, waiting = _lines(settings), _lines(plan.options.settings)
    subjects = _subjects(wanted)
    overriding = [words for words in waiting if _subject(words) in subjects]
    nodes = [node for node in plan.nodes if config_path(folder, node).exists()]
    saved = [overriding + _saved(folder, node, subjects - _subjects(waiting)) for node in nodes]
    return any(_meaning(lines) != _meaning(wanted) for lines in saved)


def save_mode(folder: Path, plan: ClusterPlan, mode: str, *, durably: bool = True) -> None:
    """Write the replication mode to the files of all nodes. Raises OSError."""
    lines = _lines(mode_settings(folder, plan, mode).items())
    for node in plan.nodes:
        _replace(folder, node, _subjects(lines), lines, durably=durably)


def mode_settings(folder: Path, plan: ClusterPlan, mode: str) -> dict[str, str]:
    """Return what a switch to `mode` sets. It keeps an `appendfsync` of the user."""
    former = saved_mode(folder, plan)
    saved = {words[-1].lower() for node in plan.nodes for words in _saved(folder, node, {("appendfsync",)})}
    is_kept = plan.chosen("appendfsync") or saved - {APPENDFSYNC.get(former)}
    return {MODE_SETTING: mode} | ({} if is_kept else {"appendfsync": APPENDFSYNC[mode]})


def obstacle_to_sync(folder: Path | None, plan: ClusterPlan) -> str:
    """Return why the nodes could not start with synchronous replication, or an empty text.

    A cluster without a `folder` is new.
    """
    subjects = {(name,) for name in (*in_sync.SETTING_NAMES, *NO_FAILOVER_NAMES)}
    files = [_saved(folder, node, subjects) for node in plan.nodes] if folder else [[]]
    saved = ([(words[0], words[-1]) for words in lines] for lines in files)
    return next(filter(None, (sync_obstacle(plan.shape, [*each, *plan.options.settings]) for each in saved)), "")


def current(folder: Path, plan: ClusterPlan, name: str) -> list[Setting]:
    """Return the value of a setting with one word in each node's file, and then any value that is still to be saved."""
    lines = [words for node in plan.nodes for words in _saved(folder, node, {(name,)})]
    return [(name, words[-1]) for words in (*lines, *_lines(plan.options.settings)) if _subject(words) == (name,)]


def set_by_user(folder: Path, plan: ClusterPlan, server: ServerPlan) -> set[str]:
    """Return the names of the settings in a server's file that `--set` has written."""
    lines = _saved(folder, server, _subjects(_lines(plan.saved_settings))) if isinstance(server, NodePlan) else []
    return {_subject(words)[0] for words in lines}


def save_password(folder: Path, plan: ClusterPlan) -> ClusterPlan:
    """Replace other passwords that CONFIG REWRITE has saved, and return the plan after that. Raises OSError."""
    subjects, line = {("requirepass",)}, ["requirepass", plan.options.password]
    # Nodes that share their users know which password is the latest, and would take a replaced line for a change.
    for node in plan.own_nodes if _shared_default(folder) is None else ():
        if _saved(folder, node, subjects) not in ([], [line]):
            _replace(folder, node, subjects, [line])
    return attrs.evolve(plan, has_saved_password=True)


def rewritten_password(folder: Path, plan: ClusterPlan) -> str:
    """Return the password that all nodes have saved since save_password(), or that their shared users accept.

    Otherwise return that of the plan.
    """
    saved = [value for _, value in current(folder, plan, "requirepass")]
    if plan.has_saved_password and len(saved) == len(plan.nodes) and len(set(saved)) == 1:
        return saved[0]
    # Only the node that has got the command knows the password itself.
    rules, known = _shared_default(folder) or [], [plan.options.password, *saved]
    accepted = (each for each in known if f"#{password_hash(to_bytes(each)).decode()}" in rules)
    return next(accepted, plan.options.password)


def _shared_default(folder: Path) -> list[str] | None:
    """Return the rules of the user `default` in the latest version that the nodes share; None if they share none."""
    records = []
    for path in folder.glob("*/*.users"):
        # The node itself reports a damaged file.
        with contextlib.suppress(OSError, ValueError):
            state = convert(load_checked(path.read_bytes()), SavedUsers)
            records += [state.vote.decided] if state.is_shared and state.vote.decided else []
    return unpacked(max(records, key=version_of).users)["default"].split() if records else None


def _lines(settings: Iterable[Setting]) -> list[_Words]:
    return [words_of(setting_lines({name: value})) or [""] for name, value in settings]


def _subject(words: Sequence[str]) -> _Subject:
    name = OLDER_NAMES.get(words[0].lower(), words[0].lower())
    if name in _ONE_FOR_EACH_SUBJECT and len(words) > 1:
        return name, words[1] if name in ("user", "include") else words[1].lower()
    return (SETTINGS[name].name if name in SETTINGS else name,)


def _subjects(lines: Iterable[Sequence[str]]) -> set[_Subject]:
    return set(map(_subject, lines))


def _saved(folder: Path, node: NodePlan, subjects: Collection[_Subject]) -> list[_Words]:
    """Return the lines about some subjects in a node's file; none if it is missing."""
    path = config_path(folder, node)
    try:
        text = file_text(path.read_bytes(), path) if subjects else ""
    except FileNotFoundError:
        return []
    return [words for words in map(words_of, lines_of(text)) if words and _subject(words) in subjects]


def _replace(
    folder: Path, node: NodePlan, subjects: Collection[_Subject], lines: Sequence[Line], *, durably: bool = True
) -> None:
    if subjects:
        path = config_path(folder, node)
        rest = edited(path, lambda words: [] if _subject(words) in subjects else words)
        write_private(path, rest.rstrip("\n") + "\n" + config_lines(*lines), durably)


def _meaning(lines: Sequence[_Words]) -> object:
    """Return what is equal for lines with the same effect, such as `maxmemory 1kb` and `maxmemory 1024`."""
    directives = sorted((_subject(words), words[2:]) for words in lines if _subject(words)[0] not in SETTINGS)
    options = [f"--{config_line(*words)}" for words in lines if _subject(words)[0] in SETTINGS]
    try:
        config = load_config(options, lambda _: [])
    except ConfigError:
        return lines
    return directives, [getattr(config, row.attribute) for row in SETTINGS.values()]
