-- cmsgpack.pack(). (Redis: deps/lua/src/lua_cmsgpack.c, version 0.4.0.)

local host = ...
local char, concat, floor = string.char, table.concat, math.floor
local type, next, error, select = type, next, error, select
local pack_float, real_table = host.pack_float, host.real_table

-- Tables that are nested more deeply are packed as nil.
local NESTING_MAX = 16
-- The largest number of values on the stack of a C function, with its arguments. (Lua: LUAI_MAXCSTACK)
local STACK_MAX = 8000

-- Returns a non-negative integer as `size` bytes in big-endian order.
local function big_endian(number, size)
  local bytes = ''
  for _ = 1, size do
    bytes = char(number % 256) .. bytes
    number = floor(number / 256)
  end
  return bytes
end

local function packed_integer(number)
  if number >= 0 then
    if number <= 127 then return char(number) end
    if number <= 0xff then return '\204' .. big_endian(number, 1) end
    if number <= 0xffff then return '\205' .. big_endian(number, 2) end
    if number <= 0xffffffff then return '\206' .. big_endian(number, 4) end
    return '\207' .. big_endian(number, 8)
  end
  if number >= -32 then return char(256 + number) end
  if number >= -128 then return '\208' .. big_endian(2 ^ 8 + number, 1) end
  if number >= -32768 then return '\209' .. big_endian(2 ^ 16 + number, 2) end
  if number >= -2147483648 then return '\210' .. big_endian(2 ^ 32 + number, 4) end
  local high = floor(number / 2 ^ 32)
  return '\211' .. big_endian(2 ^ 32 + high, 4) .. big_endian(number - high * 2 ^ 32, 4)
end

local function packed_number(number)
  if number == floor(number) and number >= -2 ^ 63 and number < 2 ^ 63 then return packed_integer(number) end
  return pack_float(number)
end

-- Returns the head of a value with a length. Its first byte depends on the size of the length.
local function head(length, short, short_max, mark8, mark16, mark32)
  if length <= short_max then return char(short + length) end
  if mark8 and length <= 0xff then return mark8 .. big_endian(length, 1) end
  if length <= 0xffff then return mark16 .. big_endian(length, 2) end
  return mark32 .. big_endian(length, 4)
end

-- Returns whether the keys are 1, 2, ... without a gap, and their number.
local function array_size(value)
  local count, largest, is_array = 0, 0, true
  for key in next, value do
    count = count + 1
    if is_array and type(key) == 'number' and key > 0 and key == floor(key) and key <= 2147483647 then
      if key > largest then largest = key end
    else
      is_array = false
    end
  end
  return is_array and largest == count, count
end

local append

local function append_table(out, value, depth)
  host.stop_if_killed()
  local is_array, count = array_size(value)
  if is_array then
    out[#out + 1] = head(count, 0x90, 15, nil, '\220', '\221')
    for index = 1, count do append(out, value[index], depth) end
  else
    out[#out + 1] = head(count, 0x80, 15, nil, '\222', '\223')
    for key, element in next, value do
      append(out, key, depth)
      append(out, element, depth)
    end
  end
end

function append(out, value, depth)
  local kind = type(value)
  if kind == 'string' then
    out[#out + 1] = head(#value, 0xa0, 31, '\217', '\218', '\219')
    out[#out + 1] = value
  elseif kind == 'number' then
    out[#out + 1] = packed_number(value)
  elseif kind == 'boolean' then
    out[#out + 1] = value and '\195' or '\194'
  elseif kind == 'table' and depth < NESTING_MAX then
    append_table(out, real_table[value] or value, depth + 1)
  else
    out[#out + 1] = '\192'
  end
end

local function pack(...)
  local count = select('#', ...)
  if count == 0 then error("bad argument #0 to 'pack' (MessagePack pack needs input.)") end
  if count > STACK_MAX / 2 then error("bad argument #0 to 'pack' (Too many arguments for MessagePack pack.)") end
  local out = {}
  local values = {...}
  for index = 1, count do append(out, values[index], 0) end
  return concat(out)
end

return pack
