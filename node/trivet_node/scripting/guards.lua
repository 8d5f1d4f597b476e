-- Keeps scripts away from the defects of Lua 5.1.5 that damage memory. SECURITY.md lists them.

local host = ...
local find, match, sub, format, concat = string.find, string.match, string.sub, string.format, table.concat
local unpack, type, tonumber, error, next, sort = unpack, type, tonumber, error, next, table.sort
local getinfo, getlocal, setlocal, debug_metatable = debug.getinfo, debug.getlocal, debug.setlocal, debug.getmetatable
local select, python_arguments = select, python.args

local guards = {}

---------------------------------------------------------------- unpack()

-- The largest number of results of a C function. (Lua: LUAI_MAXCSTACK)
local RESULTS_MAX = 8000

-- Returns the `int` that C makes of an argument, or nil if the argument is no number.
local function c_int(value)
  value = tonumber(value)
  if not value or value > -2^31 and value < 2^31 then return value end
  return (tonumber(format('%d', value)) % 2^32 + 2^31) % 2^32 - 2^31
end

-- lupa needs quadratic time for the arguments of a Python function, and refuses more than 7,997. So if a script unpacks
-- a long list into a call such as redis.call(), the waiting function is exchanged for one that passes them as one object.
-- Scripts do not get that one at once: `return redis.call(...)` would lose its line for errors, were it a Lua function.
local LONG_LIST = 100
local for_long_lists = {}

-- The object has copies of the arguments, which Lua's collector cannot weigh. After an error it stays until the next call.
local held

local function release()
  if held then debug_metatable(held).__gc(held) end
  held = nil
end

function guards.pass_long_lists(body)
  for_long_lists[body] = function(...)
    local values = {...}
    for index = 1, select('#', ...) do
      local kind = type(values[index])
      -- The error is the same for all other values, and Python must not keep a Lua table.
      if kind ~= 'string' and kind ~= 'number' then return (body(false)) end
    end
    release()
    host.lift_limit_if_near()
    held = python_arguments(values)
    host.enforce_limit()
    local reply = body(held)
    release()
    return reply
  end
end

-- Exchanges the functions that wait for their arguments in the caller of unpack().
local function exchange_waiting_functions()
  local caller = getinfo(3, 'l')
  if not caller or caller.currentline < 0 then return end
  for index = 1, RESULTS_MAX do
    local name, value = getlocal(3, index)
    if not name then return end
    if name == '(*temporary)' and for_long_lists[value] then setlocal(3, index, for_long_lists[value]) end
  end
end

-- The number of results overflows in C if the range begins below 1 and is very long.
function guards.unpack(...)
  local list, first, last = ...
  if type(list) ~= 'table' then return unpack(...) end
  if first then
    first, last = c_int(first), c_int(last == nil and #list or last)
    if first and last and last - first > RESULTS_MAX then error('too many results to unpack') end
  end
  if (first and last and last - first or #list) > LONG_LIST then exchange_waiting_functions() end
  return unpack(...)
end

---------------------------------------------------------------- names of chunks

-- Returns the name to give to the compiler. The compiler copies a name up to its first NUL, and does not protect the
-- copy from the collector. Without a NUL, the copy is the argument itself.
function guards.chunk_name(name)
  if type(name) ~= 'string' then return name end
  local zero = find(name, '\0', 1, true)
  if zero then name = sub(name, 1, zero - 1) end
  -- The hook does not end code with the sandbox's name.
  return name == host.PRELUDE and '=?' or name
end

---------------------------------------------------------------- functions with `...`

-- When Lua calls a function that uses `...`, it reserves no stack for the arguments that are missing (Lua: ldo.c
-- adjust_varargs). The spare slots of a stack are enough for three. So a function with more parameters is rewritten,
-- on the same lines. SELECT stands for host.SELECT, a second name of select().
--
--   function(a, b, c, d, ...) g(...) end
--   function(...) local a, b, c, d = ...; g(SELECT(5, ...)) end
local PARAMETERS_MAX = 3

-- Returns the position after a long bracket such as `[=[ ]=]`, or nil if none begins at `at`.
local function skip_long_bracket(text, at)
  local level = match(text, '^%[(=*)%[', at)
  return level and find(text, ']' .. level .. ']', at, true) + #level + 2
end

local function skip_quoted(text, at, quote)
  local special = '[\\' .. quote .. ']'
  at = find(text, special, at + 1)
  while sub(text, at, at) ~= quote do at = find(text, special, at + 2) end
  return at + 1
end

-- Iterates over the words and signs of a valid source, with their positions. A string counts as its first character.
local function tokens(text)
  local after = 1
  return function()
    local at = find(text, '%S', after)
    while at and sub(text, at, at + 1) == '--' do
      at = find(text, '%S', skip_long_bracket(text, at + 2) or match(text, '^[^\r\n]*()', at))
    end
    if not at then return nil end
    local token = match(text, '^[%w_]+', at) or match(text, '^%.%.%.?', at) or sub(text, at, at)
    if token == '"' or token == "'" then after = skip_quoted(text, at, token)
    else after = token == '[' and skip_long_bracket(text, at) or at + #token end
    return token, at
  end
end

-- Reads the tokens after the word `function` up to `)`. Returns the number of commas and the last position of each token.
local function read_head(next_token)
  local head = {commas = 0, at = {}}
  repeat
    local token, at = next_token()
    head.at[token] = at
    if token == ',' then head.commas = head.commas + 1 end
  until token == ')'
  -- A method has the parameter `self`, too.
  head.is_unsafe = head.commas + (head.at[':'] and 1 or 0) > PARAMETERS_MAX
  return head
end

-- Returns the texts that must replace single characters of a source, by position.
local function vararg_edits(text)
  local edits, next_token = {}, tokens(text)
  -- For each open block, the head of the function that it belongs to.
  local heads, follows_edit = {{}}, false
  for token, at in next_token do
    local head = heads[#heads]
    -- This begins a statement. It must not call the result of SELECT().
    if token == '(' and follows_edit then edits[at] = ';(' end
    follows_edit = false
    if token == 'function' then heads[#heads + 1] = read_head(next_token)
    elseif token == 'do' or token == 'if' then heads[#heads + 1] = head
    elseif token == 'end' then heads[#heads] = nil
    elseif token == '...' and head.is_unsafe then
      edits[head.at['(']], edits[head.at[',']], edits[head.at[')']] = '(...) local ', '=', ';'
      edits[at], edits[at + 2] = format(' %s(%d, .', host.SELECT, head.commas + 1), '.)'
      follows_edit = true
    end
  end
  return edits
end

-- Returns a source that does the same as `text` and is safe to run. The compiler must have accepted `text`.
function guards.with_safe_varargs(text)
  if not find(text, '...', 1, true) then return text end
  local edits, positions = vararg_edits(text), {}
  for at in next, edits do positions[#positions + 1] = at end
  sort(positions)
  local pieces, from = {}, 1
  for index = 1, #positions do
    local at = positions[index]
    pieces[index], from = sub(text, from, at - 1) .. edits[at], at + 1
  end
  return concat(pieces) .. sub(text, from)
end

return guards
