-- The sandbox: the environment of scripts, and the functions that run them.
--
-- This file runs first in a new Lua state. It and the files that it loads keep what they need in local variables. Then
-- it deletes all globals of the state.
--
-- * Scripts have an environment of their own. The tables that they share (the globals, `string`, `redis`, ...) are
--   proxies: empty tables in front of the real ones, with a metamethod that refuses every write.
-- * Python functions are passed as C closures (python.as_function), never as objects. Lua receives a Python exception
--   as userdata, so every function that can catch an error replaces it by a Lua error.
-- * A hook interrupts every coroutine again and again, and ends a script that must stop.
-- (Redis: script_lua.c, eval.c, function_lua.c.)

local host = ...
-- Number of runs between two looks at the garbage that scripts have left, and the garbage that is worth a collection.
local COLLECT_EVERY, GARBAGE_KB = 50, 1024
-- A state with less memory is far from the smallest limit on it.
local SMALL_KB = 8192

local getinfo, sethook, debug_metatable = debug.getinfo, debug.sethook, debug.getmetatable
local setmetatable, setfenv, type, next, error, xpcall = setmetatable, setfenv, type, next, error, xpcall
local tostring, collectgarbage, match, gsub = tostring, collectgarbage, string.match, string.gsub
local as_function, gcinfo, select = python.as_function, gcinfo, select
local PRELUDE = host.PRELUDE

if string.format('%d', 2^32) ~= '4294967296' then string.format, tonumber = host.load('long.lua')() end

-- Each step of the collector is a whole cycle. Lua takes only one step for an allocation, however large that is. With small
-- steps, a script that makes long strings would reach the limit on memory with its garbage before the hook runs.
local WHOLE_CYCLES, SMALL_STEPS = 0, 200
collectgarbage('setstepmul', WHOLE_CYCLES)

---------------------------------------------------------------- readonly tables

-- The real table of each proxy.
local real_table = {}

local function refuse()
  error('Attempt to modify a readonly table', 2)
end

local function readonly(contents)
  local proxy = {}
  real_table[proxy] = contents
  setmetatable(proxy, {__index = contents, __newindex = refuse, __metatable = false})
  return proxy
end

-- A global that pairs() does not show and that libraries have while they are loaded, for guards.lua.
host.SELECT = '__redis__select'

local function missing(_, name)
  if name == host.SELECT then return select end
  if type(name) ~= 'string' and type(name) ~= 'number' then
    error('Second argument to luaProtectedTableError must be a string or number', 2)
  end
  error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
end

-- Makes a read of a missing field an error.
local function protected(contents)
  return setmetatable(contents, {__index = missing})
end

local globals = protected({})
local environment = readonly(globals)
local null = newproxy(true)
do
  local shown = debug_metatable(null)
  shown.__tostring = function() return 'userdata: (nil)' end
  shown.__metatable = false
end

local interface = {}
host.real_table, host.environment, host.null, host.interface = real_table, environment, null, interface

-- The digits of each number from 1 to 999. Lua makes them with sprintf(), which takes as long as fifty instructions.
host.digits = {}
for number = 1, 999 do host.digits[number] = tostring(number) end

-- lupa needs memory to pass a table or a function to Python.
function host.lift_limit_if_near()
  if gcinfo() > SMALL_KB then host.lift_limit() end
end

---------------------------------------------------------------- interrupting

-- The error that ends the script, or false.
host.killed = false

local hook
-- The number of instructions between two calls of hook(). host.interrupt() chooses it.
local instructions = host.INSTRUCTIONS_MAX

-- Makes Lua call hook() again and again in the running coroutine.
local function watch() sethook(hook, '', instructions) end

local clock, hooked_s = os.clock, 0
if host.is_repeatable then
  -- Each call counts as a tenth of a millisecond.
  local calls = 0
  function clock()
    calls = calls + 1
    return calls / 10000
  end
end

-- Calls hook() if the script may have used a millisecond of processor time since the last time.
local function hook_if_due()
  local now_s = clock()
  if now_s - hooked_s < 0.001 then return end
  hooked_s = now_s
  sethook(hook, '', 1)
end

-- Returns a function that does the same as the C function `name`, which may take long. A script that calls it again and
-- again is interrupted between the calls. The call in it needs the same name for error messages.
function host.interruptible_after(body, name)
  local text = 'local NAME, hook_if_due = ... return function(...) hook_if_due() return NAME(...) end'
  return loadstring(gsub(text, 'NAME', name), PRELUDE)(body, hook_if_due)
end

local has_hook_run

function hook(event)
  has_hook_run = true
  if not host.running then return end
  if not host.killed then
    local answer = host.interrupt()
    if type(answer) == 'number' then
      instructions = answer
      return watch()
    end
    host.killed = answer
  end
  if event ~= 'line' then sethook(hook, 'l', instructions) end
  -- If the script catches this error, the hook raises it again at the next line.
  if getinfo(2, 'S').source ~= PRELUDE then error({err = host.killed}) end
end

-- Makes the hook run now, or as soon as Lua allows it. Returns whether it has run and the script may go on.
--
-- This is needed after a stack has overflowed. The call of the hook itself may have failed, and may fail there every time.
-- Or the error has replaced a Python exception, so the limit on memory stays lifted until the hook runs (memory.py).
function host.run_hook()
  has_hook_run = false
  sethook(hook, '', 1)
  return has_hook_run and not host.killed
end

-- The hook does not end the sandbox's own functions. Those that can run for long call this one.
function host.stop_if_killed()
  if host.killed then error({err = host.killed}) end
end

-- Returns the body for a new coroutine. A script that must stop gets none: the hook ends one coroutine at a time.
function host.interruptible(body)
  host.stop_if_killed()
  return function(...)
    watch()
    -- This may be one of many coroutines that are too short to reach the hook.
    hook_if_due()
    return body(...)
  end
end

---------------------------------------------------------------- globals

host.load('errors.lua')(host)
host.load('base.lua')(host)
host.load('replies.lua')(host)
local json_encoder = host.load('cjson.lua')(host)
local pack = host.load('cmsgpack.lua')(host)
local base, fail, explain = host.base, host.fail, host.explain

-- Adds functions and constants, named by paths such as `redis.call`, to the libraries in `into`.
local function add_to_libraries(into, functions, constants)
  local function add(path, value)
    local library, name = match(path, '^(.-)%.(.*)$')
    into[library] = into[library] or {}
    into[library][name] = value
  end
  for path, callable in next, functions do add(path, as_function(callable)) end
  for path, value in next, constants do add(path, value) end
  return into
end

-- The encoder settings of each cjson instance, by the instance's number.
local encoders = setmetatable({}, {__mode = 'v'})

local function store(instance, name, value)
  local settings = encoders[instance]
  if settings then settings[name] = value end
end

-- Adds `encode` and `null` to the table of a new cjson instance.
local function json_instance(into, instance)
  local settings = {converts = false, ratio = 2, safe = 10, depth = 1000, invalid = 0, precision = 14, format = '%.14g'}
  encoders[instance] = settings
  into.encode = json_encoder(settings)
  into.null = null
  return into
end

-- Returns the table of a new instance for cjson.new().
local function new_json(functions, constants, instance)
  return json_instance(add_to_libraries({}, functions, constants).cjson, instance)
end

local function fill(into, contents)
  for name, value in next, contents do into[name] = type(value) == 'table' and readonly(value) or value end
end

add_to_libraries(base, host.functions(host.load('tables.lua')(host), store, new_json))
json_instance(base.cjson, 1)
base.cmsgpack.pack = pack
base.struct.pack = host.with_signed_zeros(base.struct.pack, 'pack')
base.redis.sha1hex = host.with_signed_zeros(base.redis.sha1hex, 'sha1hex')
host.pass_long_lists(base.redis.call)
host.pass_long_lists(base.redis.pcall)
base.os = {clock = os.clock}
fill(globals, base)
-- Valkey's name for `redis`.
globals.server = globals.redis
if host.is_for_scripts then globals.__redis__err__handler = fail end
globals._G = environment
-- Strings have the methods of the library `string`.
debug_metatable('').__index = base.string
debug_metatable('').__metatable = readonly({__index = globals.string})
debug_metatable(environment).__metatable = readonly({__index = missing})

-- The globals of a function library while it is loaded.
local loading_globals = protected({})
for name, contents in next, add_to_libraries({}, host.loading_functions()) do
  loading_globals[name] = readonly(protected(contents))
end
loading_globals.server = loading_globals.redis

-- Delete the state's real globals, in case a script finds a way to them.
local all = _G
for name in next, all do all[name] = nil end
-- lupa looks this name up before each call. It must not need memory for that (memory.py).
all.debug = false

---------------------------------------------------------------- interface for Python

local runs, kept_kb = 0, 0

-- After a script that held much memory, Lua itself would collect only when the state has grown to twice that size.
local function aid_collector()
  if gcinfo() < 2 * kept_kb + GARBAGE_KB then return end
  collectgarbage()
  kept_kb = gcinfo()
end

local function finish()
  host.running = false
  if host.killed then
    host.killed = false
    watch()
  end
  runs = runs + 1
  if runs == COLLECT_EVERY then
    runs = 0
    aid_collector()
  end
end

-- Returns text, line and source of an error table, and whether INFO has counted it. A metamethod of the table may fail,
-- or run for ever.
local function read_error(err)
  local is_read, text, line, source, is_counted = xpcall(function()
    local text, line, source = err.err, err.line, err.source
    if type(text) ~= 'string' and type(text) ~= 'number' then text = 'ERR unknown error' end
    line = line and tostring(line)
    return tostring(text), type(line) == 'string' and line, type(source) == 'string' and source,
      err.ignore_error_stats_update == true
  end, explain)
  if is_read then return text, line, source, is_counted end
  return host.killed or 'ERR unknown error', false, false, false
end

-- Returns the result of a run for Python: a table after `true`, an error after `false`, other values alone.
local function outcome(ok, result)
  local kind = type(result)
  if not ok and kind == 'table' then
    local text, line, source, is_counted = read_error(result)
    finish()
    return false, is_counted, text, line, source
  end
  finish()
  if not ok then return false, false, (kind == 'string' and result or 'execution failure') end
  if kind == 'number' or kind == 'string' or kind == 'boolean' then return result end
  if kind ~= 'table' then return nil end
  host.lift_limit_if_near()
  return true, result
end

local function split_keys(count, ...)
  local all = {...}
  local keys, arguments = {}, {}
  for index = 1, count do keys[index] = all[index] end
  for index = count + 1, #all do arguments[index - count] = all[index] end
  return keys, arguments
end

-- Runs a script. The first `count` of the further arguments are its keys.
function interface.run(script, count, first, ...)
  if count == 1 then globals.KEYS, globals.ARGV = {first}, {...}
  elseif count == 0 then globals.KEYS, globals.ARGV = {}, first and {first, ...} or {}
  else globals.KEYS, globals.ARGV = split_keys(count, first, ...) end
  host.running = script
  return outcome(xpcall(script, fail))
end

-- Runs a script with its keys and arguments as tables.
function interface.run_with(script, keys, arguments)
  globals.KEYS, globals.ARGV = keys, arguments
  host.running = script
  return outcome(xpcall(script, fail))
end

-- Runs a function of a library.
function interface.run_function(body, keys, arguments)
  collectgarbage('setstepmul', WHOLE_CYCLES)
  host.running = body
  return outcome(xpcall(function() return (body(keys, arguments)) end, fail))
end

function interface.run_hook()
  host.run_hook()
  return host.killed
end

-- Compiles a script. Returns the function, or the compiler's message.
function interface.compile(text, name)
  local chunk, message = base.loadstring(text, name)
  host.lift_limit()
  return chunk or message
end

-- Runs the code of a function library. Returns an error message or nil.
function interface.load(text, name)
  -- In a large state, a whole cycle could use up the time that a library has for loading.
  collectgarbage('setstepmul', SMALL_STEPS)
  local chunk, message = base.loadstring(text, name)
  if not chunk then return 'Error compiling function: ' .. message end
  local environment_metatable = debug_metatable(environment)
  environment_metatable.__index = loading_globals
  host.running = chunk
  local ok, err = xpcall(chunk, explain)
  environment_metatable.__index = globals
  if type(err) == 'table' then message = read_error(err) else message = 'ERR ' .. tostring(err) end
  finish()
  -- The compiler leaves much garbage, and Lua's own small steps would let the state grow to twice its size.
  collectgarbage('step', 10)
  if ok then return nil end
  return 'Error registering functions: ' .. message
end

-- Ends a run that had too little memory to do that itself.
function interface.abandon()
  debug_metatable(environment).__index = globals
  if host.is_for_scripts then globals.KEYS, globals.ARGV = {}, {} end
  finish()
end

watch()
return interface
