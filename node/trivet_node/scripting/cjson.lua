-- cjson.encode(). Errors are raised as tables that hold the message. (Redis: deps/lua/src/lua_cjson.c, version 2.1.0.)

local host = ...
local null, real_table, digits = host.null, host.real_table, host.digits
local find, char, gsub, format, concat = string.find, string.char, string.gsub, string.format, table.concat
local type, next, rawget, error, pcall, select = type, next, rawget, error, pcall, select

local ESCAPES = {['"'] = '\\"', ['\\'] = '\\\\', ['/'] = '\\/', ['\127'] = '\\u007f'}
for code = 0, 31 do ESCAPES[char(code)] = format('\\u%04x', code) end
for letter, code in next, {b = 8, t = 9, n = 10, f = 12, r = 13} do ESCAPES[char(code)] = '\\' .. letter end

local SPECIAL = '[%z\1-\31"\\/\127]'
-- The characters that need no escape. Lua tries the ranges in this order.
local PLAIN = '^[_-~0-[ !#-.%]^\128-\255]*$'

local function escaped(text)
  return find(text, PLAIN) and text or (gsub(text, SPECIAL, ESCAPES))
end

local function fault(message)
  error({message})
end

local function refuse(value, reason)
  fault('Cannot serialise ' .. type(value) .. ': ' .. reason)
end

-- The settings of the running encoder (json_instance() in sandbox.lua).
local settings

local function number(value)
  if digits[value] and settings.precision >= 3 then return digits[value] end
  if value ~= value or value == 1 / 0 or value == -1 / 0 then
    if settings.invalid == 0 then refuse(value, 'must not be NaN or Inf') end
    if settings.invalid == 2 then return 'null' end
    if value ~= value then return 'nan' end
  end
  return format(settings.format, value)
end

-- Returns the length of an array, or 0 for other tables.
local function array_length(value)
  local largest, count = 0, 0
  for key in next, value do
    count = count + 1
    if key ~= count and (type(key) ~= 'number' or key < 1 or key > 2147483647 or key % 1 ~= 0) then return 0 end
    if key > largest then largest = key end
  end
  if largest > count * settings.ratio and settings.ratio > 0 and largest > settings.safe then
    if not settings.converts then refuse(value, 'excessively sparse array') end
    return 0
  end
  return largest
end

-- Appends `before` and the text of a value to the `count` pieces in `out`. Returns the new number of pieces.
local function append(out, count, before, value, depth)
  local kind = type(value)
  count = count + 1
  if kind == 'string' then out[count] = before .. '"' .. escaped(value) .. '"'
  elseif kind == 'number' then out[count] = before .. number(value)
  elseif kind == 'table' then
    if host.killed then host.stop_if_killed() end
    value, depth = real_table[value] or value, depth + 1
    if depth > settings.depth then fault('Cannot serialise, excessive nesting (' .. depth .. ')') end
    local length = array_length(value)
    out[count] = before
    if length > 0 then
      for index = 1, length do count = append(out, count, index == 1 and '[' or ',', rawget(value, index), depth) end
      out[count + 1] = ']'
    else
      local is_empty = true
      for key, element in next, value do
        kind = type(key)
        if kind ~= 'string' and kind ~= 'number' then refuse(key, 'table key must be a number or string') end
        key = (is_empty and '{"' or ',"') .. (kind == 'string' and escaped(key) or number(key)) .. '":'
        count, is_empty = append(out, count, key, element, depth), false
      end
      out[count + 1] = is_empty and '{}' or '}'
    end
    return count + 1
  elseif kind == 'boolean' then out[count] = before .. (value and 'true' or 'false')
  elseif value == nil or value == null then
    -- A gap in an array can be far longer than the table is large.
    if host.killed then host.stop_if_killed() end
    out[count] = before .. 'null'
  else refuse(value, 'type not supported') end
  return count
end

local function encode(value)
  local out = {}
  append(out, 0, '', value, 0)
  return concat(out)
end

local function outcome(ok, result)
  if ok then return true, result end
  if result == 'not enough memory' then return false, result end
  -- Another error without a table comes from Lua: the values are nested too deeply.
  return false, type(result) == 'table' and result[1] or 'stack overflow'
end

-- Returns an encoder with the given settings.
local function encoder(own)
  return function(...)
    if select('#', ...) ~= 1 then error("bad argument #1 to 'encode' (expected 1 argument)") end
    settings = own
    local ok, result = outcome(pcall(encode, (...)))
    if not ok then error(result) end
    return result
  end
end

return encoder
