-- Lua's own libraries for scripts. Functions that could break the sandbox are wrapped.
--
-- A wrapper passes its arguments unchanged (`...`) to a C function with the same name, because error messages contain
-- the number of arguments and the name. (Lua 5.1: lbaselib.c, ltablib.c.)

local host = ...
local real_table, environment = host.real_table, host.environment
local explain, interruptible, run_hook = host.explain, host.interruptible, host.run_hook
local getinfo, debug_metatable = debug.getinfo, debug.getmetatable
local PRELUDE = host.PRELUDE
local setfenv, error, unpack, select, type, xpcall = setfenv, error, unpack, select, type, xpcall
local next, tonumber, tostring = next, tonumber, tostring
local sub, byte, find, gsub, rawget = string.sub, string.byte, string.find, string.gsub, rawget

-- Number and length of the patterns whose cost is remembered.
local KNOWN_MAX, KNOWN_BYTES_MAX = 500, 200
local CARET = 94
-- The end of Lua's messages for a full stack, and its message if it cannot call an error handler.
local OVERFLOW, HANDLER_FAILED = 'stack overflow', 'error in error handling'
-- In a longer source, the length of a bracket such as `[==[` could overflow in the compiler.
local SOURCE_BYTES_MAX, TOO_LONG = 1e9, 'chunk is too long'

local guards = host.load('guards.lua')(host)

local base = {
  assert = assert, error = error, gcinfo = gcinfo, ipairs = ipairs, rawequal = rawequal, select = select,
  tonumber = tonumber, tostring = tostring, type = type, _VERSION = _VERSION,
  unpack = guards.unpack,
}

-- Raises the error for a write to a readonly table.
local function refuse()
  error('Attempt to modify a readonly table', 0)
end

-- Returns its arguments, with the real table instead of the proxy in front.
local function with_real_table(object, ...)
  return real_table[object], ...
end

do
  local getmetatable = getmetatable
  -- The sandbox hides its metatables behind `false`.
  function base.getmetatable(...)
    local object, shown = ..., getmetatable(...)
    if shown == false and (real_table[object] or object == host.null) then return nil end
    return shown
  end
end

do
  local setmetatable = setmetatable
  function base.setmetatable(...)
    local object, metatable = ...
    if real_table[object] and (type(metatable) == 'table' or metatable == nil and select('#', ...) > 1) then refuse() end
    return setmetatable(...)
  end
end

do
  local rawset = rawset
  function base.rawget(...)
    local object = ...
    if real_table[object] then return rawget(with_real_table(...)) end
    return rawget(...)
  end
  function base.rawset(...)
    local object = ...
    if real_table[object] and select('#', ...) > 2 then refuse() end
    return rawset(...)
  end
end

do
  local next, pairs = next, pairs
  function base.next(...)
    local object = ...
    if real_table[object] then return next(with_real_table(...)) end
    return next(...)
  end
  function base.pairs(...)
    local object = ...
    if real_table[object] then return base.next, object, nil end
    return pairs(...)
  end
end

-- The limit on memory needs the collector, so a script only seems to stop it or to change its pace.
do
  local collectgarbage, match = collectgarbage, string.match
  local shown = {setpause = 200, setstepmul = 200}
  function base.collectgarbage(...)
    local result = collectgarbage(...)
    local option = match((...) or '', '^%Z*')
    if shown[option] then result, shown[option] = shown[option], collectgarbage(option, result) end
    -- A cycle may have ended meanwhile, and have planned the next with the script's setting.
    if shown[option] or option == 'stop' then collectgarbage('restart') end
    return result
  end
end

-- Returns the results of pcall(). An error table is replaced by the text in its `err` field. If that is no text, it
-- follows the error. (Redis: luaRedisPcall)
local function pcall_results(ok, ...)
  if ok then return true, ... end
  run_hook()
  local err = ...
  if type(err) ~= 'table' then return false, err end
  local text = err.err
  if type(text) == 'string' or type(text) == 'number' then return false, text end
  return false, err, text
end

-- A call in the arguments of identity() is no tail call, so the caller's stack frame remains.
local function identity(...)
  return ...
end

-- Returns whether a value can be called.
local function is_callable(value)
  if type(value) == 'function' then return true end
  local metatable = debug_metatable(value)
  return metatable ~= nil and rawget(metatable, '__call') ~= nil
end

function base.pcall(...)
  local body = ...
  local count = select('#', ...)
  -- Without arguments, Redis' pcall() tries to call the place for its result: `true`.
  if count == 0 then body = true end
  if count <= 1 or not is_callable(body) then return pcall_results(xpcall(body, explain)) end
  -- Called as a table element, the function has no name in error messages, as if C had called it.
  local all = {...}
  return pcall_results(xpcall(function() return identity(all[1](unpack(all, 2, count))) end, explain))
end

do
  local xpcall = xpcall
  local function xpcall_results(ok, ...)
    if not ok then run_hook() end
    return ok, ...
  end
  function base.xpcall(...)
    if select('#', ...) < 2 then error("bad argument #2 to 'xpcall' (value expected)") end
    local body, handler = ...
    return xpcall_results(xpcall(body, function(err)
      err = explain(err)
      -- If the hook has raised the error, it could not interrupt the handler.
      if host.killed then return err end
      if type(err) == 'string' and find(err, OVERFLOW, -#OVERFLOW, true) and not run_hook() then return HANDLER_FAILED end
      if type(handler) ~= 'function' then return HANDLER_FAILED end
      return handler(err)
    end))
  end
end

do
  local loadstring, load = loadstring, load
  local concat, chunk_name = table.concat, guards.chunk_name
  -- Bytecode (first byte 27) is refused with the error for an unexpected character.
  local function in_sandbox(chunk, message, is_compiled)
    if chunk then return setfenv(chunk, environment) end
    if is_compiled then message = gsub(message, "'char%(1%)'", "'char(27)'", 1) end
    if type(message) == 'userdata' then message = explain(message) end
    return nil, message
  end
  function base.loadstring(...)
    local text, name = ...
    if type(text) == 'number' then text = tostring(text) end
    if type(text) ~= 'string' then return loadstring(...) end
    if #text > SOURCE_BYTES_MAX then return nil, TOO_LONG end
    name = chunk_name(name == nil and text or name)
    local is_compiled = byte(text) == 27
    local chunk, message = loadstring(is_compiled and '\1' .. sub(text, 2) or text, name)
    local safe = chunk and guards.with_safe_varargs(text)
    if chunk and safe ~= text then chunk, message = loadstring(safe, name) end
    return in_sandbox(chunk, message, is_compiled)
  end
  function base.load(...)
    local reader, name = ...
    if type(reader) ~= 'function' then return load(...) end
    name = name and chunk_name(name) or '=(load)'
    -- Most readers return one piece, which needs no table.
    local first, pieces, size = '', nil, 0
    local chunk, message = load(function()
      local piece = reader()
      if piece == nil then return nil end
      local kind = type(piece)
      if kind == 'number' then piece = tostring(piece) elseif kind ~= 'string' then return piece end
      if size == 0 then
        first = piece
        if byte(piece) == 27 then piece = '\1' .. sub(piece, 2) end
      elseif pieces then pieces[#pieces + 1] = piece
      else pieces = {first, piece} end
      size = size + #piece
      if size > SOURCE_BYTES_MAX then error(TOO_LONG, 0) end
      return piece
    end, name)
    if not chunk then
      run_hook()
      return in_sandbox(nil, message, byte(first) == 27)
    end
    local text = pieces and concat(pieces) or first
    local safe = guards.with_safe_varargs(text)
    if safe ~= text then chunk, message = loadstring(safe, name) end
    return in_sandbox(chunk, message, false)
  end
end

do
  local coroutine = coroutine
  local resume, create, wrap, running = coroutine.resume, coroutine.create, coroutine.wrap, coroutine.running
  local function check(body, name)
    local info = type(body) == 'function' and getinfo(body, 'S')
    if not info or info.what == 'C' or info.source == PRELUDE then
      error("bad argument #1 to '" .. name .. "' (Lua function expected)")
    end
  end
  local function resume_results(thread, ok, ...)
    if ok then return true, ... end
    run_hook()
    return false, explain((...), thread)
  end
  base.coroutine = {
    status = coroutine.status, running = coroutine.running, yield = coroutine.yield,
    create = function(body)
      check(body, 'create')
      return create(interruptible(body))
    end,
    wrap = function(body)
      check(body, 'wrap')
      local start, wrapped = interruptible(body), nil
      wrapped = wrap(function(...)
        host.wrapped_threads[wrapped] = running()
        return start(...)
      end)
      return wrapped
    end,
    resume = function(...) return resume_results((...), resume(...)) end,
  }
end

local function copy_of(library)
  local copy = {}
  for name, value in next, library do copy[name] = value end
  return copy
end

base.string, base.math, base.table = copy_of(string), copy_of(math), copy_of(table)

local function make_interruptible(library, names)
  for _, name in next, names do library[name] = host.interruptible_after(library[name], name) end
end

make_interruptible(base.string, {'format', 'lower', 'rep', 'reverse', 'upper'})
make_interruptible(base.table, {'concat', 'sort'})

-- Nothing can interrupt C while it matches a pattern. patterns.lua does it if C could take long, or overflow its stack.
do
  host.identity = identity
  local string, patterns = string, host.load('patterns.lua')(host)
  local find, match, gmatch, gsub = string.find, string.match, string.gmatch, string.gsub
  -- The length up to which C matches every subject fast, by pattern: a lower bound that was enough until now.
  local subject_max, known = {}, 0

  -- Returns whether C could take too long. Remembers the cost of short patterns.
  local function is_slow(subject, pattern, plain)
    if type(subject) == 'number' then subject = tostring(subject) end
    if type(subject) ~= 'string' or type(pattern) ~= 'string' then return false end
    local is_slow_text = #subject * #pattern > host.STEPS_MAX
    if plain and (#pattern > KNOWN_BYTES_MAX or subject_max[pattern]) then return is_slow_text end
    local longest = patterns.subject_max(pattern, #subject)
    if #pattern <= KNOWN_BYTES_MAX then
      if known == KNOWN_MAX then subject_max, known = {}, 0 end
      if not subject_max[pattern] then known = known + 1 end
      subject_max[pattern] = longest
    end
    if plain then return is_slow_text end
    return #subject > longest
  end

  -- Returns the function `name` of patterns.lua if C could take too long, else nil.
  local function slow_form(name, subject, pattern, plain)
    -- For gmatch(), `^` is an ordinary character.
    if name == 'gmatch' and type(pattern) == 'string' and byte(pattern) == CARET then pattern = '%' .. pattern end
    if type(subject) == 'string' and #subject <= (subject_max[pattern] or -1) then return nil end
    return is_slow(subject, pattern, plain) and patterns[name] or nil
  end

  function base.string.find(...)
    local subject, pattern, _, plain = ...
    if slow_form('find', subject, pattern, plain) then return identity(patterns.find(...)) end
    return find(...)
  end
  function base.string.match(...)
    local subject, pattern = ...
    if slow_form('match', subject, pattern) then return identity(patterns.match(...)) end
    return match(...)
  end
  function base.string.gmatch(...)
    local subject, pattern = ...
    if slow_form('gmatch', subject, pattern) then return patterns.gmatch(...) end
    return gmatch(...)
  end
  function base.string.gsub(...)
    local subject, pattern = ...
    if slow_form('gsub', subject, pattern) then return identity(patterns.gsub(...)) end
    return gsub(...)
  end
  -- The name in Lua 5.0.
  base.string.gfind = base.string.gmatch
end

do
  local insert, foreach = table.insert, table.foreach
  function base.table.insert(...)
    local list, position = ...
    local count = select('#', ...)
    if real_table[list] and (count == 2 or count == 3 and tonumber(position)) then refuse() end
    return insert(...)
  end
  function base.table.foreach(...)
    local list = ...
    if real_table[list] then return foreach(with_real_table(...)) end
    return foreach(...)
  end
end

host.base, host.pass_long_lists = base, guards.pass_long_lists
