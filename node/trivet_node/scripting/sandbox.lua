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
-- Number of instructions between two calls of hook(), if bridge.c is not compiled and so cannot look at the clock.
local INSTRUCTIONS = 1000
-- Number of runs between two steps of the garbage collector, and the size of a step.
local COLLECT_EVERY = 50
-- A smaller state gets no such steps. They would mark the same objects again and again, and free little.
local UNAIDED_KB = 1024
-- A state with less memory is far from the smallest limit on it.
local SMALL_KB = 8192

local getinfo, sethook, debug_metatable = debug.getinfo, debug.sethook, debug.getmetatable
local setmetatable, setfenv, type, next, error, xpcall = setmetatable, setfenv, type, next, error, xpcall
local tostring, collectgarbage, match, gsub = tostring, collectgarbage, string.match, string.gsub
local as_function, gcinfo, select = python.as_function, gcinfo, select
local PRELUDE = host.PRELUDE

if string.format('%d', 2^32) ~= '4294967296' then string.format, tonumber = host.load('long.lua')() end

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
function host.contents(object) return real_table[object] or object end

---------------------------------------------------------------- interrupting

-- The error that ends the script, or false.
host.killed = false

local hook
-- watch(hook) makes Lua call hook() again and again in the running coroutine.
local watch
-- The same for a coroutine that begins. It may be one of many that are too short to reach the hook.
local watch_new
local bridged, attach
if host.bridge then
  bridged, watch, host.interruptible_after, host.checked_unpack, attach = package.loadlib(host.bridge, 'open_bridge')()
  watch_new = watch
  package.loadlib(host.bridge, 'open_allocator')()
else
  function watch() sethook(hook, '', INSTRUCTIONS) end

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
  function watch_new()
    watch()
    hook_if_due()
  end
  -- Returns a function that does the same as the C function `name`, which may take long. A script that calls it again and
  -- again is interrupted between the calls. The call in it needs the same name for error messages.
  function host.interruptible_after(body, name)
    local text = 'local NAME, hook_if_due = ... return function(...) hook_if_due() return NAME(...) end'
    return loadstring(gsub(text, 'NAME', name), PRELUDE)(body, hook_if_due)
  end
end

local has_hook_run

function hook(event)
  has_hook_run = true
  if not host.running then return end
  if not host.killed then
    host.killed = host.interrupt()
    if not host.killed then return watch(hook) end
  end
  if event ~= 'line' then sethook(hook, 'l', INSTRUCTIONS) end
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
    watch_new(hook)
    return body(...)
  end
end

---------------------------------------------------------------- globals

host.load('errors.lua')(host)
host.load('base.lua')(host)
host.load('replies.lua')(host)
local json_encoder, decode_json = host.load('cjson.lua')(host)
local pack, unpack_from = host.load('cmsgpack.lua')(host)
local base, fail, explain = host.base, host.fail, host.explain
local unpack = unpack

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
  local settings = {converts = false, ratio = 2, safe = 10, depth = 1000, invalid = 0, format = '%.14g'}
  encoders[instance] = settings
  into.encode = json_encoder(settings)
  into.null = null
  return into
end

-- Returns the table of a new instance for cjson.new().
local function new_json(functions, constants, instance)
  return json_instance(add_to_libraries({}, functions, constants).cjson, instance)
end

-- Returns the position, if it is given, and then the values.
local function spread(values, count, position)
  if position then return position, unpack(values, 1, count) end
  return unpack(values, 1, count)
end

local function fill(into, contents)
  for name, value in next, contents do into[name] = type(value) == 'table' and readonly(value) or value end
end

add_to_libraries(base, host.functions(decode_json, store, new_json, unpack_from, spread))
json_instance(base.cjson, 1)
base.cmsgpack.pack = pack
-- The C forms replace the functions in Lua and Python.
if host.bridge then
  for name, body in next, bridged do base.redis[name] = body end
  package.loadlib(host.bridge, 'open_libraries')(base, host, real_table, null, host.stop_if_killed)
end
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

local runs = 0

local function aid_collector()
  if gcinfo() > UNAIDED_KB then collectgarbage('step', COLLECT_EVERY) end
end

-- Ends a run. Collects some garbage after every COLLECT_EVERY runs.
local function finish()
  host.running = false
  if host.killed then
    host.killed = false
    watch(hook)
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
  if kind == 'table' then
    -- lupa needs memory to pass a table or a function to Python.
    if gcinfo() > SMALL_KB then host.lift_limit() end
    return true, result
  end
  if kind == 'string' or kind == 'number' or kind == 'boolean' then return result end
  return nil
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
  host.running = body
  return outcome(xpcall(function() return (body(keys, arguments)) end, fail))
end

if host.bridge then
  -- bridge.c runs scripts and functions as the three above do. It knows them by number. Python keeps them alive.
  local bodies, body_count = setmetatable({}, {__mode = 'v'}), 0
  function interface.number(body)
    body_count = body_count + 1
    bodies[body_count] = body
    return body_count
  end

  -- bridge.c encodes the usual results itself. Other outcomes wait here for Python. To keep one needs no memory.
  local count, first, second, third, fourth, fifth
  local function keep(...) count, first, second, third, fourth, fifth = select('#', ...), ... end
  function interface.kept_outcome()
    local a, b, c, d, e = first, second, third, fourth, fifth
    first, second, third, fourth, fifth = nil
    if count == 1 then return a elseif count == 2 then return a, b elseif count == 3 then return a, b, c end
    return a, b, c, d, e
  end

  local function keep_outcome(...) keep(outcome(...)) end
  attach(globals, 'KEYS', 'ARGV', host, 'running', 'killed', bodies, fail, aid_collector, keep_outcome)
end

-- Compiles a script. Returns the function, or the compiler's message.
function interface.compile(text, name)
  local chunk, message = base.loadstring(text, name)
  host.lift_limit()
  return chunk or message
end

-- Runs the code of a function library. Returns an error message or nil.
function interface.load(text, name)
  local chunk, message = base.loadstring(text, name)
  if not chunk then return 'Error compiling function: ' .. message end
  local environment_metatable = debug_metatable(environment)
  environment_metatable.__index = loading_globals
  host.running = chunk
  local ok, err = xpcall(chunk, explain)
  environment_metatable.__index = globals
  if type(err) == 'table' then message = read_error(err) else message = 'ERR ' .. tostring(err) end
  finish()
  if ok then return nil end
  return 'Error registering functions: ' .. message
end

-- Ends a run that had too little memory to do that itself.
function interface.abandon()
  debug_metatable(environment).__index = globals
  if host.is_for_scripts then globals.KEYS, globals.ARGV = {}, {} end
  finish()
end

watch(hook)
return interface
