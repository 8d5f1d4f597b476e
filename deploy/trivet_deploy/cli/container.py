"""The entry point of the container image: runs a command with what a container adds to it.

    node, sentinel, proxy, up, faults     servers, with the settings of the variables (model/container.py)
    redis-server, --port 6380, my.conf    one server, as in the images of Redis and Valkey
    another command of `trivet`           that command
    redis-cli, sh, any other program      that program

Nodes, sentinels and proxies run in this process: a second Python would slow their start, and show passwords to ps.
"""

import contextlib
import json
import os
import pwd
import shutil
import signal
import subprocess
import sys
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Final, NoReturn

from setproctitle import setthreadtitle

from trivet_deploy import cli
from trivet_deploy.cli.password_files import password_of
from trivet_deploy.model import container
from trivet_deploy.model.container import SettingsError, Start, as_options, further_options, name_of
from trivet_wire.addresses import is_loopback
from trivet_wire.config_text import config_line, file_text, lines_of, option_lines, to_bytes, words_of
from trivet_wire.process import linux
from trivet_wire.process.files import DISK

DATA: Final = Path("/data")
TEMPLATES: Final = Path("/etc/trivet")
_USER: Final = "trivet"
# The Dockerfile lets the image's user run exactly this as root.
_CHOWN: Final = ("/usr/bin/chown", "-fhR", f"{_USER}:", "/data")
_OFFICIAL_SERVERS: Final = ("redis-server", "redis-sentinel", "valkey-server", "valkey-sentinel")
_OTHER_PASSWORDS: Final = ("REDIS_PASSWORD", "VALKEY_PASSWORD")
_INCLUDES_MAX: Final = 16
_USUAL_UMASK: Final = 0o022


def main(argv: Sequence[str]) -> int:
    """Run the container's command, and return its status. The program may also have the name of an official server."""
    # Compose removes the CR from the lines of .env, but a shell that reads the same file does not.
    if "\r" in _variable("TRIVET_PASSWORD") + _variable("TRIVET_CLUSTER_SECRET"):
        _warn("TRIVET_PASSWORD or TRIVET_CLUSTER_SECRET has a carriage return. Save its file with LF line endings.")
    try:
        if (name := Path(argv[0]).name) in _OFFICIAL_SERVERS:
            return _run_official(name, list(argv[1:]))
        return _run(*_command(list(argv[1:])))
    except (SettingsError, OSError) as error:
        sys.stderr.write(f"trivet: {error}\n")
        return 2


def _command(words: list[str]) -> list[str]:
    # Some CI systems can give a service variables, but no command. `up` is the image's default.
    if words in ([], ["up"]):
        words = _variable("TRIVET_COMMAND").split() or ["up"]
    if words[0] == "trivet":
        return words[1:] or ["--help"]
    if (words[0].startswith("-") and words[0] not in ("--help", "--version")) or words[0].endswith(".conf"):
        return ["redis-server", *words]
    return words


def _run(command: str, *arguments: str) -> int:
    if (name := Path(command).name) in _OFFICIAL_SERVERS:
        # As in those images, a sentinel stays root: its file and its log are often mounted, and belong to others.
        if not _is_sentinel(name, arguments):
            _leave_root()
        return _run_official(name, list(arguments))
    if command in (*_SERVERS, "up", "faults", "form", "metrics"):
        _take_other_password()
    if command in (*_SERVERS, "form"):
        _check_published_address()
    if command in (*_SERVERS, "up", "faults"):
        _keep_files_private()
    if command in ("node", "sentinel", "up"):
        _own_data()
    if command in _SERVERS:
        setthreadtitle("trivet")
        return cli.main([command, *(arguments if _only_informs(arguments) else _SERVERS[command](*arguments))])
    if command == "up":
        shape = [*_shape_options("--no-sync"), *_password_option()]
        _execute("trivet", "up", "--dir", f"{DATA}/cluster", "--bind", "*", *shape, *arguments)
    if command == "faults":
        if not _variable("TRIVET_FAULTS_TOKEN"):
            raise SettingsError("faults needs a token: set TRIVET_FAULTS_TOKEN to a random word")
        options = ("--faults", "--faults-bind", "0.0.0.0", "--faults-port", "6999", "--port", "7000")
        shape = [*_shape_options(), "--password", _variable("TRIVET_PASSWORD")]
        _execute("trivet", "run", *options, *shape, *arguments, "--", "sh", "-c", container.FAULTS_SCRIPT)
    if command == "form":
        _check_further_options()
    from trivet_deploy.cli.group import is_command  # noqa: PLC0415 (servers do without click)

    is_program = not is_command(command) and shutil.which(command)
    if is_program:
        # A script can start a server.
        _keep_files_private()
    return _execute(*([] if is_program else ["trivet"]), command, *arguments)


def _execute(*words: str) -> NoReturn:
    # Python ignores these, and the program would inherit that.
    for number in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    os.execvp(words[0], words)


def node_arguments(*arguments: str) -> list[str]:
    """Return the arguments of `trivet node`. With the file /data/node.conf, bring the volume's files up to date."""
    file, options = _split(arguments)
    saved, template = DATA / "node.conf", TEMPLATES / "node.conf"
    if file == [str(saved)] and not container.is_foreign_cluster_file((text := _read(saved)) or ""):
        from trivet_node.config.settings import SETTINGS  # noqa: PLC0415 (a sentinel does without the node)

        files = container.NodeFiles(
            template=_read(template) or "",
            saved=text,
            users=_read(Path(container.USERS_FILE)),
            expand=_expanded,
            main_name=lambda name: SETTINGS[name].name if name in SETTINGS else name,
        )
        start = container.node_start(os.environ, options, files)
        if _save(start, saved):
            return [*file, *start.options]
    return [*file, *_with_variables(file, options)]


def _with_variables(file: list[str], options: list[str]) -> list[str]:
    """Return the options of a node whose file is the user's own. A first or last `-` stands for standard input."""
    reads_input = "-" in options[:1] + options[-1:]
    if reads_input:
        options = options[1:] if options[0] == "-" else options[:-1]
    own = _lines_in(file)
    lines = container.node_lines(os.environ, options, own)
    return ["-"] * reads_input + as_options(container.mode_defaults(os.environ, own + lines) + lines)


def sentinel_arguments(*arguments: str) -> list[str]:
    """Return the arguments of `trivet sentinel`. With the file /data/sentinel.conf, bring that up to date."""
    saved = DATA / "sentinel.conf"
    if arguments and Path(arguments[0]).absolute() == saved:
        text = _read(saved)
        if text is None and arguments[0] == str(saved):
            text = _read(TEMPLATES / "sentinel.conf")
        if text is not None and _save(start := container.sentinel_start(os.environ, text), saved):
            return [*arguments, *start.options]
    return [*arguments, *as_options(container.sentinel_lines(os.environ))]


def proxy_arguments(*arguments: str) -> list[str]:
    password = _variable("TRIVET_PASSWORD")
    return [*arguments, *(["--sentinel-pass", password] if password else [])]


_SERVERS: Final = {"node": node_arguments, "sentinel": sentinel_arguments, "proxy": proxy_arguments}


def _save(start: Start, path: Path) -> bool:
    """Write the files that differ. Return False if `path` is the user's own, and mounted so that it must stay."""
    if str(path) in linux.mount_points() or (path.exists() and not os.access(path, os.W_OK)):
        return False
    # The users come first, because they may be moving out of the other file.
    try:
        for each, text in ((Path(container.USERS_FILE), start.users), (path, start.saved)):
            if text is not None and text != _read(each):
                DISK.replace_file(each, [to_bytes(text)])
    except OSError:
        # On a full disk, a server still starts if nothing from outside has changed.
        if container.last_start(lines_of(_read(path) or "")) != container.last_start(lines_of(start.saved)):
            raise
    return True


def official_arguments(name: str, arguments: list[str]) -> list[str]:
    """Return the arguments of `trivet` for a command of the images of Redis and Valkey."""
    if _is_sentinel(name, arguments):
        # The option has a value only in Trivet's own `--sentinel announce-ip NAME`.
        followed = zip(arguments, [*arguments, "--"][1:], strict=True)
        kept = [word for word, after in followed if word != "--sentinel" or not after.startswith("--")]
        if kept[:1] == ["--sentinel"]:
            del kept[0]
        if not kept or _only_informs(kept):
            return ["sentinel", *kept]
        file, options = _split(kept)
        _take_other_password(_names_in(file, options))
        password = _variable("TRIVET_PASSWORD")
        return ["sentinel", *_like_official(file, options + (["--requirepass", password] if password else []))]
    if _only_informs(arguments):
        return ["node", *arguments]
    file, options = _split(arguments)
    flags = further_options(os.environ, "VALKEY_EXTRA_FLAGS")
    _take_other_password(_names_in(file, [*options, *further_options(os.environ), *flags]))
    return ["node", *_like_official(file, _with_variables(file, options) + flags)]


def _like_official(file: list[str], options: list[str]) -> list[str]:
    """Those images have no protected mode by default, because each client of a container comes from outside."""
    is_unread = "-" in options or not all(map(os.path.isfile, file))
    is_decided = is_unread or "protected-mode" in _names_in(file, options)
    return [*file, *options, *([] if is_decided else ["--protected-mode no"])]


def _names_in(file: list[str], options: list[str]) -> set[str]:
    return set(map(name_of, [*_lines_in(file), *option_lines(options)]))


def _take_other_password(own: Collection[str] = ()) -> None:
    """Set TRIVET_PASSWORD from a file, or from the variables of other images. Raises PasswordFileError.

    Those of other images do not count if the server's `own` settings have a login.
    """
    has_login = any(name in own for name in ("requirepass", "aclfile", "user default"))
    names = ("TRIVET_PASSWORD", *(() if has_login else _OTHER_PASSWORDS))
    if password := next(filter(None, map(_variable, names)), "") or password_of(names):
        os.environ["TRIVET_PASSWORD"] = password


def _check_published_address() -> None:
    """Raise SettingsError if Compose opens the ports to other machines, and nothing says who may use them."""
    address = _variable("TRIVET_BIND")
    is_decided = _variable("TRIVET_PASSWORD") or "protected-mode" in _names_in([], further_options(os.environ))
    if address and not is_loopback(address.strip("[]")) and not is_decided:
        raise SettingsError(
            f"with TRIVET_BIND={address}, other machines can reach the servers, so they need TRIVET_PASSWORD. "
            "To let everybody read and delete the data instead, add `--protected-mode no` to TRIVET_SETTINGS"
        )


def _run_official(name: str, arguments: list[str]) -> int:
    # By this name the health check, and users' own checks with pidof, recognize the server.
    setthreadtitle(name)
    _keep_files_private()
    if not _only_informs(arguments):
        _own_data()
    return cli.main(official_arguments(name, arguments))


def _is_sentinel(name: str, arguments: Sequence[str]) -> bool:
    return name.endswith("-sentinel") or "--sentinel" in arguments


def _only_informs(arguments: Sequence[str]) -> bool:
    return len(arguments) == 1 and arguments[0] in ("-h", "--help", "-v", "--version")


def _split(arguments: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the configuration file, if there is one, and the options."""
    count = int(bool(arguments) and not arguments[0].startswith("-"))
    return list(arguments[:count]), list(arguments[count:])


def _lines_in(file: list[str]) -> list[str]:
    return _expanded([config_line("include", path) for path in file])


def _expanded(lines: list[str], depth: int = 0) -> list[str]:
    """Return the lines with those of the included files in their places. The server reports what is wrong."""
    found = []
    for line in lines:
        if name_of(line) != "include" or depth > _INCLUDES_MAX:
            found.append(line)
            continue
        with contextlib.suppress(OSError):
            # A pipe can be read only once, and that is for the server.
            for path in filter(Path.is_file, DISK.included((words_of(line) or [""])[-1])):
                found += _expanded(lines_of(file_text(DISK.read(path), path)), depth + 1)
    return found


def _shape_options(*for_async: str) -> list[str]:
    """Return the options of `trivet up` and `trivet run` that the variables stand for."""
    modes = {"": (), "sync": ("--sync",), "async": for_async}
    if (mode := _variable("TRIVET_REPLICATION_MODE")) not in modes:
        raise SettingsError("TRIVET_REPLICATION_MODE is sync or async")
    # As in the images of Redis, the published ports decide who gets in: each client comes from outside.
    options = ["--set", "protected-mode=no", *modes[mode]]
    for line in option_lines(further_options(os.environ)):
        name, _, value = config_line(*words_of(line) or [line]).partition(" ")
        options += ["--set", f"{name}={value}"]
    return options


def _password_option() -> list[str]:
    """Return the option of `trivet up`, unless `trivet password` has replaced the password of an unchanged variable."""
    given, marker = _variable("TRIVET_PASSWORD"), DATA / "last-password-digests"
    try:
        stored = json.loads(_read(DATA / "cluster/cluster.json") or "")["plan"]["options"]["password"]
    except (ValueError, LookupError, TypeError):
        stored = given
    now = [container.digest([config_line(each)]) for each in (given, stored)]
    before = (_read(marker) or "").split()
    # If the stored password is still that of the last start, that start may have failed before it took the variable.
    if before[:1] == now[:1] and now[1] not in before:
        return []
    with contextlib.suppress(OSError):
        DISK.replace_file(marker, [" ".join(now).encode()])
    return ["--password", given]


def _check_further_options() -> None:
    """Nodes that refuse TRIVET_SETTINGS restart for ever, and `form` could only say that they do not answer."""
    if options := further_options(os.environ):
        from trivet_node.commands.table import COMMANDS  # noqa: PLC0415 (most starts have no such options)
        from trivet_node.config.loading import ConfigError, load_config  # noqa: PLC0415

        try:
            load_config(options, lambda _: [], [command.name for command in COMMANDS])
        except ConfigError as error:
            # Other errors can come from settings that only the nodes have.
            if error.source:
                raise SettingsError(f"the nodes refuse TRIVET_SETTINGS:{error}") from error


def _keep_files_private() -> None:
    """Let only the owner read new files, unless the user has chosen another mask than the usual one."""
    if (given := os.umask(0o077)) != _USUAL_UMASK:
        os.umask(given)


def _own_data() -> None:
    """Give a mounted directory to the image's user. The images of Redis start as root for that.

    This one does not, so that it also runs with `--cap-drop ALL`, and `docker exec` starts no server as root.
    """
    if _is_writable(DATA):
        return
    own_uid = pwd.getpwnam(_USER).pw_uid
    if os.getuid() == own_uid:
        subprocess.run(["doas", "-n", *_CHOWN], stderr=subprocess.DEVNULL, check=False)
    foreign = [path for path in (DATA, *DATA.glob("*")) if not os.access(path, os.W_OK)]
    if any(path == DATA or path.lstat().st_uid == own_uid != os.getuid() for path in foreign):
        _warn(
            f"user {os.getuid()} cannot write {foreign[0]}. Give the mounted directory to this user, with "
            f"`chown -R {os.getuid()} DIRECTORY`, or run the container with `--user {foreign[0].lstat().st_uid}`."
        )


def _is_writable(directory: Path) -> bool:
    """A file that is mounted on its own, such as a configuration, does not count."""
    paths = {os.path.join(parent, name) for parent, *names in os.walk(directory) for each in names for name in each}
    return all(
        os.access(path, os.W_OK, follow_symlinks=False) for path in {str(directory), *paths - linux.mount_points()}
    )


def _leave_root() -> None:
    """With `--user root`, continue as the image's user."""
    if os.getuid() != 0:
        return
    user = pwd.getpwnam(_USER)
    try:
        os.setgroups([])
        os.setgid(user.pw_gid)
        # A node takes files whose owner was set for an older copy, even if the owner is the same.
        if any(path.lstat().st_uid != user.pw_uid for path in (DATA, *DATA.rglob("*"))):
            subprocess.run(_CHOWN, check=False)
        os.setuid(user.pw_uid)
    except PermissionError:
        _warn("the server stays root, because the container lacks the capabilities SETUID and SETGID.")


def _read(path: Path) -> str | None:
    try:
        return file_text(path.read_bytes(), path)
    except FileNotFoundError:
        return None


def _variable(name: str) -> str:
    return os.environ.get(name, "")


def _warn(text: str) -> None:
    sys.stderr.write(f"Warning: {text}\n")
