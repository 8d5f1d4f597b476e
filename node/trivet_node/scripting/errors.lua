-- Gives errors the text and position that they have in Redis. Replaces Python exceptions by Lua errors.
--
-- The sandbox's own chunks are all named host.PRELUDE. Functions in them replace C functions of Redis, so their stack
-- frames count as C functions, and they raise errors at level 1. If a C function raises an error when such a function
-- calls it, the message begins with that name. It then gets the position of the script's call, and the name that the
-- script used. (Redis: __redis__err__handler in eval.c and function_lua.c; Lua: luaL_where.)

local host = ...
local PRELUDE, null = host.PRELUDE, host.null
local PREFIX = PRELUDE:sub(2) .. ':'
local getinfo, type, tostring, tonumber, next = debug.getinfo, type, tostring, tonumber, next
local sub, match, find, select, unpack = string.sub, string.match, string.find, select, unpack

-- The kinds of errors that Python raises (errors.py).
local REPLY, COUNTED_REPLY, ARGUMENT, PLAIN = 1, 2, 3, 4

local function is_ours(info)
  return info.source == PRELUDE
end

-- The name of each result of host.with_signed_zeros().
local stand_ins = {}

-- Returns a stand-in for a Python function. lupa would pass -0 as the integer 0, so the function gets the text `-0`.
function host.with_signed_zeros(body, name)
  local function stand_in(...)
    local values, count = {...}, select('#', ...)
    for index = 1, count do
      if values[index] == 0 then values[index] = tostring(values[index]) end
    end
    return (body(unpack(values, 1, count)))
  end
  stand_ins[stand_in] = name
  return stand_in
end

-- Returns four stack frames of an error. The error is the one being handled, or the one that has ended `thread`.
-- 1. the function that raised it (the error handler's own frames are skipped)
-- 2. the caller of that function
-- 3. the innermost function of the script
-- 4. the sandbox function that this one has called, if any
local function trace(thread)
  local function frame(level)
    local info
    if thread then info = getinfo(thread, level, 'nSlf') else info = getinfo(level, 'nSlf') end
    return info
  end
  local level = thread and 0 or 1
  local raiser = frame(level)
  while not thread and raiser and is_ours(raiser) do
    level = level + 1
    raiser = frame(level)
  end
  local caller = frame(level + 1)
  local outer, ours, is_in_c = raiser, nil, raiser and raiser.what == 'C'
  if is_in_c and caller and stand_ins[caller.func] then
    level = level + 1
    raiser, caller = caller, frame(level + 1)
    if caller and caller.what == 'tail' then raiser.name = stand_ins[raiser.func] end
  end
  if is_in_c then
    level = level + 1
    outer = caller
  end
  while outer and is_ours(outer) do
    level = level + 1
    ours = outer
    outer = frame(level)
  end
  return raiser, caller, outer, ours
end

-- Returns the source and last line of a Lua function, or nil for a C function. They replace the position of an error
-- when a tail call has overwritten it.
local function definition_of(body)
  if type(body) ~= 'function' then return nil end
  local info = getinfo(body, 'SL')
  if info.what == 'C' then return nil end
  info.currentline = 0
  for line in next, info.activelines do
    if line > info.currentline then info.currentline = line end
  end
  return info
end

-- Returns the position in front of a message, as C libraries write it. (luaL_where)
local function position(info)
  if info and info.what == 'tail' then info = definition_of(host.running) end
  if info and info.currentline > 0 and info.source ~= PRELUDE then
    return info.short_src .. ':' .. info.currentline .. ': '
  end
  return ''
end

-- The fields are set one by one, as in Redis, because the order of pairs() depends on it.
local function counted_error(text)
  local err = {}
  err.err = text
  err.ignore_error_stats_update = true
  return err
end

-- Returns the message about a wrong argument of the function in `frame`. (luaL_argerror)
local function argument_message(number, frame, reason)
  local name = frame and frame.name or '?'
  if frame and frame.namewhat == 'method' then
    number = number - 1
    if number == 0 then return "calling '" .. name .. "' on bad self (" .. reason .. ')' end
  end
  return 'bad argument #' .. number .. " to '" .. name .. "' (" .. reason .. ')'
end

-- Returns the Lua error for a Python exception.
local function describe(err, thread)
  local text, kind, argument = host.describe(err)
  -- Python lifts the limit to pass an error (memory.py).
  host.enforce_limit()
  if kind == REPLY then return {err = text} end
  if kind == COUNTED_REPLY then return counted_error(text) end
  if kind == PLAIN then return text end
  local raiser, caller = trace(thread)
  if kind == ARGUMENT then text = argument_message(argument, raiser, text) end
  return position(caller) .. text
end

-- Returns a C function's message with the name of the sandbox function that called it, whose frame is `ours`. After a
-- tail call that name is unknown.
local function name_wrapper(text, ours, outer)
  local number, reason = match(text, "^bad argument #(%d+) to '.-' %((.*)%)$")
  if not number or not outer or outer.what == 'tail' then return text end
  return argument_message(tonumber(number), ours, reason)
end

-- The coroutine of each result of Lua's coroutine.wrap(), which passes errors on as they are.
local wrapped_threads = setmetatable({}, {__mode = 'kv'})
host.wrapped_threads = wrapped_threads

-- Returns the error for the script: the one being handled, or the one that has ended `thread`.
local function explain(err, thread)
  local is_exception = type(err) == 'userdata' and err ~= null
  if not is_exception and not (type(err) == 'string' and find(err, PREFIX, 1, true)) then return err end
  local raiser, caller, outer, ours = trace(thread)
  local explained, inner = err, raiser and wrapped_threads[raiser.func]
  if inner then
    -- A text has got the position of the call in front.
    if not is_exception and caller and caller.currentline > 0 then
      err = sub(err, #(caller.short_src .. ':' .. caller.currentline .. ': ') + 1)
    end
    explained = explain(err, inner)
    if type(explained) == 'string' then explained = position(caller) .. explained end
  elseif is_exception then
    explained = describe(err, thread)
  elseif sub(err, 1, #PREFIX) == PREFIX then
    local text = match(err, '^%d+: (.*)$', #PREFIX + 1)
    if text then explained = position(outer) .. name_wrapper(text, ours, outer) end
  end
  return explained
end

-- Returns the third frame of trace() for the function that calls fail(), with less work.
local function script_frame()
  local level, is_raiser = 3, true
  while true do
    local info = getinfo(level, 'Slf')
    if not info then return nil end
    if not is_ours(info) then
      if not is_raiser or info.what ~= 'C' then return info end
      is_raiser = false
    end
    level = level + 1
  end
end

-- Returns an error as a table with its source and line. If the script had to stop, that is the error.
local function fail(err)
  err = host.killed and {err = host.killed} or explain(err)
  local info = script_frame()
  if not info or info.what == 'tail' or info.what == 'C' then info = definition_of(host.running) end
  if type(err) ~= 'table' then err = {err = 'ERR ' .. tostring(err)} end
  if info then
    err.source = info.source
    err.line = info.currentline
  end
  return err
end

host.explain, host.fail, host.interface.counted_error = explain, fail, counted_error
