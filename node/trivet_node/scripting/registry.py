"""The cached scripts and function libraries of a node, and the Lua states that run them.

A client that builds its values into the text of EVAL would fill the memory. So scripts that only EVAL has brought are
evicted, the least recently used one first. Those of SCRIPT LOAD stay. (Valkey: eval.c.)
"""

import hashlib
from typing import final

from trivet_node.scripting.errors import ScriptError
from trivet_node.scripting.gateway import Gateway
from trivet_node.scripting.libraries import LibraryLoader, LibrarySet
from trivet_node.scripting.lua_state import LuaState
from trivet_node.scripting.shared import EVICTABLE_MAX, EVICTABLE_PART, SCRIPT_BYTES, SharedScripts
from trivet_node.scripting.shebang import UNDECLARED, script_flags, without_first_line


@final
class Script:
    """A cached script. `flags` are those of shebang.py."""

    def __init__(self, sha: bytes, text: bytes, body: object, flags: int) -> None:
        self.sha: bytes = sha
        self.text: bytes = text
        self.body: object = body
        self.flags: int = flags
        self.size_bytes: int = len(text) + SCRIPT_BYTES
        self.is_evictable: bool = False


@final
class ScriptRegistry:
    """The scripts and libraries of a node. The Lua states are created on first use."""

    def __init__(self) -> None:
        # By SHA-1 of the text, in hexadecimal digits and lower case.
        self.scripts: dict[bytes, Script] = {}
        # The same scripts, because EVAL would otherwise spend a quarter of its time on the SHA-1.
        self._by_text: dict[bytes, Script] = {}
        self._script_bytes: int = 0
        self.shared: SharedScripts = SharedScripts()
        self.libraries: LibrarySet = LibrarySet()
        # The server sets it before the first script runs.
        self.gateway: Gateway | None = None
        # Whether the current or last run is a library function, not a script.
        self.runs_function: bool = False
        # The least recently used script comes first.
        self._evictable: dict[bytes, Script] = {}
        self._evictable_bytes: int = 0
        # The last result of find(). To compare its SHA-1 is faster than to hash one.
        self._found: Script | None = None
        self._script_state: LuaState | None = None
        self._loader: LibraryLoader | None = None

    def is_running(self) -> bool:
        """Return whether a script or function is running."""
        return self.gateway is not None and self.gateway.is_running()

    def script_state(self, gateway: Gateway) -> LuaState:
        """Return the Lua state of EVAL scripts."""
        if self._script_state is None:
            self._script_state = LuaState(gateway)
        return self._script_state

    def loader(self, gateway: Gateway) -> LibraryLoader:
        """Return the loader of libraries. Its Lua state also runs their functions."""
        if self._loader is None:
            self._loader = LibraryLoader(gateway)
        return self._loader

    def find(self, sha: bytes) -> Script | None:
        """Return the script with a SHA-1 in any case, or None."""
        script = self._found
        if script is None or script.sha != sha:
            script = self._found = self.scripts.get(sha) or self.scripts.get(sha.lower())
        return script

    def add(self, text: bytes, gateway: Gateway, is_evictable: bool) -> Script:
        """Return the script for a text. Compile and cache it if it is new. Raises ScriptError.

        A script that was once added without `is_evictable` stays.
        """
        script = self._by_text.get(text)
        if script is None:
            sha = hashlib.sha1(text).hexdigest().encode()
            # Another text can have the same SHA-1.
            self.remove(sha)
            flags = script_flags(text)
            try:
                body = self.script_state(gateway).compile(without_first_line(text))
            except ScriptError as error:
                raise ScriptError(b"ERR Error compiling script (new function): " + error.text) from None
            script = Script(sha, text, body, flags)
            self.scripts[sha] = self._by_text[text] = script
            self._script_bytes += script.size_bytes
            if is_evictable:
                script.is_evictable = True
                self._evictable[sha] = script
                self._evictable_bytes += script.size_bytes
        elif script.is_evictable and not is_evictable:
            self._end_evictable(script)
        return script

    def mark_used(self, script: Script) -> None:
        if script.is_evictable:
            self._evictable[script.sha] = self._evictable.pop(script.sha)

    def evict(self, memory_limit_bytes: int) -> int:
        """Evict scripts while they are too many or too large, but not the latest one. Return their number."""
        count = 0
        while len(self._evictable) > EVICTABLE_MAX or (
            len(self._evictable) > 1 and self._evictable_bytes > memory_limit_bytes // EVICTABLE_PART
        ):
            self.remove(next(iter(self._evictable)))
            count += 1
        return count

    def remove(self, sha: bytes) -> None:
        """Remove a script from the cache, if it is there."""
        script = self.scripts.pop(sha, None)
        if script is not None:
            if script.is_evictable:
                self._end_evictable(script)
            self._found = None
            del self._by_text[script.text]
            self._script_bytes -= script.size_bytes

    def _end_evictable(self, script: Script) -> None:
        script.is_evictable = False
        del self._evictable[script.sha]
        self._evictable_bytes -= script.size_bytes

    def declared_flags(self, command: str, arguments: list[bytes]) -> int:
        """Return the flags of the script or function that a request runs; UNDECLARED if it has none."""
        if command in ("eval", "eval_ro"):
            return _flags_of(arguments[1])
        if command in ("evalsha", "evalsha_ro"):
            script = self.find(arguments[1])
            return _flags_of(self.shared.find(arguments[1]) or b"") if script is None else script.flags
        if command in ("fcall", "fcall_ro"):
            function = self.libraries.function(arguments[1])
            return UNDECLARED if function is None else function.flags
        return UNDECLARED

    def flush_scripts(self) -> int:
        """Delete all scripts and their Lua state. Return the bytes that Lua has freed."""
        freed = self.lua_memory_bytes()[0]
        self.scripts = {}
        self._by_text = {}
        self._found = None
        self._script_bytes = 0
        self._evictable = {}
        self._evictable_bytes = 0
        if self._script_state is not None:
            self._script_state.close()
        self._script_state = None
        return freed

    def flush_libraries(self) -> int:
        """Delete all libraries and their Lua state. Return the bytes that Lua has freed."""
        freed = self.lua_memory_bytes()[1]
        self.libraries = LibrarySet()
        if self._loader is not None:
            self._loader.lua_state.close()
        self._loader = None
        return freed

    def script_bytes(self) -> int:
        """Return the memory used by the cached and the shared scripts, without Lua's."""
        return self._script_bytes + self.shared.size_bytes

    def library_bytes(self) -> int:
        """Return the memory used by the libraries, without Lua's."""
        return sum([len(code) + SCRIPT_BYTES for code in self.libraries.codes()])

    def lua_memory_bytes(self) -> tuple[int, int]:
        """Return the memory of the Lua state for scripts, and of the one for libraries."""
        return (
            0 if self._script_state is None else self._script_state.memory_bytes(),
            0 if self._loader is None else self._loader.lua_state.memory_bytes(),
        )


def _flags_of(text: bytes) -> int:
    try:
        return script_flags(text)
    except ScriptError:
        return UNDECLARED
