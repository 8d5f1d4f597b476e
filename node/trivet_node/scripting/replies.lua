-- Encodes script results as replies, and creates Lua values for command replies. (Redis: luaReplyToRedisReply.)

local host = ...
-- Nesting limit of replies: the number of values on the stack of a C function.
local DEPTH_MAX = 7995
local type, next, rawget, select, getmetatable = type, next, rawget, select, debug.getmetatable
local sub, match, format, gsub, concat = string.sub, string.match, string.format, string.gsub, table.concat
local digits = host.digits

local encode_table

-- Appends the encoded `value` to `out`, and uncounted errors in it to `errors`.
local function encode(out, value, protocol, script_protocol, errors, depth)
  local kind = type(value)
  if kind == 'string' then
    out[#out + 1] = '$' .. (digits[#value] or #value) .. '\r\n' .. value .. '\r\n'
  elseif kind == 'number' then
    -- Redis on x86 turns NaN and numbers beyond 64 bits into the lowest integer. On ARM, format() would not.
    out[#out + 1] = ':' .. (digits[value] or format('%d', value < 2^63 and value or -2^63)) .. '\r\n'
  elseif kind == 'table' then
    return encode_table(out, value, protocol, script_protocol, errors, depth + 1)
  elseif kind == 'boolean' and script_protocol == 3 then
    if protocol == 3 then out[#out + 1] = value and '#t\r\n' or '#f\r\n'
    else out[#out + 1] = value and ':1\r\n' or ':0\r\n' end
  elseif value == true then
    out[#out + 1] = ':1\r\n'
  else
    out[#out + 1] = protocol == 3 and '_\r\n' or '$-1\r\n'
  end
end

local function field(value, name, kind)
  local found = rawget(value, name)
  return type(found) == kind and found or nil
end

-- Returns the string up to its first NUL, as C reads it.
local function c_string(text)
  return match(text, '^%Z*')
end

local function without_line_breaks(text)
  return (gsub(text, '[\r\n]', ' '))
end

local function encode_text(out, text, protocol, mark)
  if protocol == 3 then out[#out + 1] = mark .. text .. '\r\n'
  else out[#out + 1] = '$' .. #text .. '\r\n' .. text .. '\r\n' end
end

local function encode_verbatim(out, text, kind, protocol)
  if protocol == 3 then
    kind = sub(c_string(kind) .. '   ', 1, 3)
    out[#out + 1] = '=' .. #text + 4 .. '\r\n' .. kind .. ':' .. text .. '\r\n'
  else
    encode_text(out, text, protocol)
  end
end

local function encode_elements(out, value, protocol, script_protocol, errors, depth, is_map)
  local head = #out + 1
  local count = 0
  out[head] = ''
  for key, element in next, value do
    count = count + 1
    encode(out, key, protocol, script_protocol, errors, depth)
    if is_map then encode(out, element, protocol, script_protocol, errors, depth) end
  end
  if protocol == 3 then out[head] = (is_map and '%' or '~') .. count .. '\r\n'
  else out[head] = '*' .. (is_map and count * 2 or count) .. '\r\n' end
end

local function encode_array(out, value, protocol, script_protocol, errors, depth)
  local head = #out + 1
  local count = 0
  out[head] = ''
  local element = rawget(value, 1)
  while element ~= nil do
    count = count + 1
    encode(out, element, protocol, script_protocol, errors, depth)
    element = rawget(value, count + 1)
  end
  out[head] = '*' .. (digits[count] or count) .. '\r\n'
end

local function encode_error(out, text, errors, is_counted)
  text = without_line_breaks(match(c_string(text), '^(.-)[\r\n]*$'))
  out[#out + 1] = '-' .. text .. '\r\n'
  if not is_counted then errors[#errors + 1] = text end
end

function encode_table(out, value, protocol, script_protocol, errors, depth)
  if depth > DEPTH_MAX then return encode_error(out, 'ERR reached lua stack limit', errors) end
  -- Most tables are plain arrays.
  if not (getmetatable(value) or value.err or value.ok or value.double or value.big_number or value.verbatim_string
    or value.map or value.set) then return encode_array(out, value, protocol, script_protocol, errors, depth) end
  local found = field(value, 'err', 'string')
  if found then return encode_error(out, found, errors, rawget(value, 'ignore_error_stats_update') == true) end
  found = field(value, 'ok', 'string')
  if found then
    out[#out + 1] = '+' .. without_line_breaks(c_string(found)) .. '\r\n'
    return
  end
  found = field(value, 'double', 'number')
  if found then return encode_text(out, format('%.17g', found), protocol, ',') end
  found = field(value, 'big_number', 'string')
  if found then return encode_text(out, without_line_breaks(found), protocol, '(') end
  found = field(value, 'verbatim_string', 'table')
  local kind = found and field(found, 'format', 'string')
  local text = kind and field(found, 'string', 'string')
  if text then return encode_verbatim(out, text, kind, protocol) end
  found = field(value, 'map', 'table')
  if found then return encode_elements(out, found, protocol, script_protocol, errors, depth, true) end
  found = field(value, 'set', 'table')
  if found then return encode_elements(out, found, protocol, script_protocol, errors, depth, false) end
  return encode_array(out, value, protocol, script_protocol, errors, depth)
end

local interface = host.interface

-- Returns a table as an encoded reply, followed by the errors in it that INFO has not counted, a line each.
function interface.encode(value, protocol, script_protocol)
  -- Room for the pieces of a short reply saves three enlargements.
  local out, errors = {nil, nil, nil, nil, nil, nil, nil, nil}, {}
  encode(out, value, protocol, script_protocol, errors, 0)
  if errors[1] then return concat(out), concat(errors, '\n') end
  return concat(out)
end

function interface.pack(...) return {...} end

function interface.append(list, count, ...)
  local items = {...}
  for index = 1, select('#', ...) do list[count + index] = items[index] end
end

-- Adds `count` / 2 pairs to the map or set in `found`.
function interface.extend(found, kind, count, ...)
  local members = {...}
  local contents = found[kind]
  for index = 1, count, 2 do
    if members[index] ~= nil then contents[members[index]] = members[index + 1] end
  end
end

function interface.mapped(kind, ...)
  local found = {[kind] = {}}
  interface.extend(found, kind, ...)
  return found
end

function interface.verbatim(kind, text)
  local found = {}
  found.string = text
  found.format = kind
  return {verbatim_string = found}
end
