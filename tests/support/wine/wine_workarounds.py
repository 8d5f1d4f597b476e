"""Each Python under Wine imports this at its start. It makes up for what Wine 8 lacks and Windows has."""

import _winapi
import importlib.machinery
import socket
import sys

_KEEPALIVE_TIMES = {socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT}


def _setsockopt(sock, level, option, *value):
    if level != socket.IPPROTO_TCP or option not in _KEEPALIVE_TIMES:
        socket.SocketType.setsockopt(sock, level, option, *value)


def _mend_trio(module):
    """trio asks for the handle that select() would use, which Wine does not tell. It is the base handle."""
    ask = module._get_underlying_socket
    module._get_underlying_socket = lambda sock, **_: ask(sock)


def _mend_psutil(module):
    """Wine searches all processes for each connection of the machine. That can take minutes, and misses some."""
    module.net_connections = lambda *_, **__: []


_MENDS = {"trio._core._io_windows": _mend_trio, "psutil._pswindows": _mend_psutil}


class _MendingFinder:
    @staticmethod
    def find_spec(name, path, target=None):
        if name not in _MENDS:
            return None

        def execute(module):
            type(spec.loader).exec_module(spec.loader, module)
            _MENDS[name](module)

        spec = importlib.machinery.PathFinder.find_spec(name, path)
        spec.loader.exec_module = execute
        return spec


# `shutil` has another way to copy.
del _winapi.CopyFile2
socket.socket.setsockopt = _setsockopt
sys.meta_path.insert(0, _MendingFinder)
# A query of `platform` would call a function that Wine lacks. Without this module, it has other ways.
sys.modules["_wmi"] = None
