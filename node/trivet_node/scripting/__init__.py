"""Lua 5.1 for scripts and function libraries, in a sandbox.

registry.py      the known scripts and libraries
shared.py        the scripts of sessions, which replicas and files have, too
libraries.py     function libraries and their loader
shebang.py       the first line of scripts and libraries
lua_state.py     a Lua state with the sandbox
memory.py        the limit on its memory
pace.py          when a script is interrupted
gateway.py       what the server provides for scripts
api.py           the table `redis`
replies.py       command replies as Lua values
arguments.py     Lua values as arguments of Python functions
errors.py        errors that Python functions raise in Lua

bits.py structs.py serializers.py    the script libraries `bit`, `struct`, `cjson` and `cmsgpack`
json_decoder.py msgpack_decoder.py   the decoders of the last two
tables.py tables.lua                 build the tables of the decoders
randomness.py                        math.random
sandbox.lua base.lua errors.lua      the sandbox, Lua's own libraries in it, and its errors
guards.lua                           guards against the defects of Lua 5.1.5
long.lua                             integers of 64 bits in texts, on Windows
patterns.lua                         string.find and the like, if C could take very long
replies.lua cjson.lua cmsgpack.lua   script results as replies, and the encoders of JSON and MessagePack

lupa also has LuaJIT 2.1, which still gets fixes. But scripts for Redis give other results there, even with the JIT
compiler off. The order of pairs(), and so the text of cjson.encode(), changes from one start to the next. Many errors
have other texts. `arg` and math.mod are missing, and a string with an unknown escape does not compile, so a snapshot
with such a library would not load.
"""
