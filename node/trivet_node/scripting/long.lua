-- string.format() and tonumber() with 64 bits, for Windows, where the `long` of C has only 32.
--
-- Otherwise '%d' would ruin each time in milliseconds, and each large integer that a script returns. C still handles
-- small numbers and all errors. A double cannot hold 64 bits, so the arithmetic uses two halves.

local format, gsub, match, find, sub, rep = string.format, string.gsub, string.match, string.find, string.sub, string.rep
local tonumber, select, unpack, floor, modf = tonumber, select, unpack, math.floor, math.modf

local HALF = 2^32
local BASES = {d = 10, i = 10, u = 10, o = 8, x = 16, X = 16}
local PREFIXES = {o = '0', x = '0x', X = '0X'}

-- A negative value counts as its two's complement.
local function digits_of(value, kind)
  local base, high, low, digits = BASES[kind], floor(value / HALF) % HALF, value % HALF, ''
  repeat
    low = high % base * HALF + low
    digits = format('%' .. kind, low % base) .. digits
    high, low = floor(high / base), floor(low / base)
  until high == 0 and low == 0
  return digits
end

local function integer_text(value, flags, width, precision, kind)
  local is_signed, prefix = kind == 'd' or kind == 'i', find(flags, '#') and PREFIXES[kind] or ''
  -- As on x86, NaN and numbers beyond 64 bits become the lowest integer. guards.lua relies on that.
  if not (value >= -2^63 and value < (is_signed and 2^63 or 2^64)) then value = -2^63 end
  value = modf(value)
  if is_signed then prefix = value < 0 and '-' or match(flags, '%+') or match(flags, ' ') or '' end
  local digits = digits_of(prefix == '-' and -value or value, kind)
  if kind == 'o' then prefix, digits = '', prefix .. digits end
  local is_left = find(flags, '%-')
  precision = precision or not is_left and find(flags, '0') and width - #prefix or 0
  local text = prefix .. rep('0', precision - #digits) .. digits
  return is_left and text .. rep(' ', width - #text) or rep(' ', width - #text) .. text
end

local function long_format(...)
  local narrow, count, arguments, index = format(...), select('#', ...), {...}, 1
  local layout = gsub(arguments[1], '%%([-+ #0]*)(%d*)(%.?)(%d*)(.)', function(flags, width, dot, precision, kind)
    if kind == '%' then return end
    index = index + 1
    local value = BASES[kind] and tonumber(arguments[index])
    if not value or value > -1 and value < 2^31 then return end
    arguments[index] = integer_text(value, flags, tonumber(width) or 0, dot == '.' and (tonumber(precision) or 0), kind)
    return '%s'
  end)
  return layout == arguments[1] and narrow or format(layout, unpack(arguments, 2, count))
end

local function long_tonumber(...)
  local narrow, text, base = tonumber(...), ...
  base = base and floor(base) % HALF
  if not narrow or not base or base == 10 then return narrow end
  local sign, digits = match(text, base == 16 and '([-+]?)%f[%w]0?[xX]?(%w*)' or '([-+]?)(%w+)')
  local high, low = 0, 0
  for at = 1, #digits do
    low = low * base + tonumber(sub(digits, at, at), 36)
    high, low = high * base + floor(low / HALF), low % HALF
    if high >= HALF then return 2^64 end
  end
  return sign == '-' and high + low > 0 and (HALF - high) * HALF - low or high * HALF + low
end

return long_format, long_tonumber
