-- Lua's functions for patterns, for calls that could take C very long: the hook cannot interrupt a C function.
--
-- C still matches all parts of a pattern that take a linear time. Only the repetitions are tried in Lua. Each part
-- becomes a function. It takes a position in the subject, matches the part there, and calls the function for the rest.
-- That function returns the end of the whole match, or nil. (Lua 5.1: lstrlib.c.)

local host = ...
local find, match, gsub, sub, rep, char = string.find, string.match, string.gsub, string.sub, string.rep, string.char
local min, max, ceil, concat = math.min, math.max, math.ceil, table.concat
local error, select, type, tonumber, unpack = error, select, type, tonumber, unpack
local identity = host.identity

-- Each repetition needs a level of Lua's stack.
local REPETITIONS_MAX = 5000
local CAPTURES_MAX = 32
-- Number of bytes that C may read between two calls of the hook.
local INTERRUPT_BYTES = 1e7
-- Number of bytes after which a text without repetitions is divided, and up to which a pattern is short.
local TEXT_BYTES = 100
-- The end of a match that has reached a malformed part of the pattern.
local MALFORMED = -1
local REPEATED = {['*'] = true, ['+'] = true, ['-'] = true, ['?'] = true}
-- What a capture holds.
local OPEN, TEXT, POSITION = 1, 2, 3

-- C takes one to two minutes for this number of steps. Lua is up to 25 times slower than C for ordinary patterns, so it
-- gets only those that could take longer.
local STEPS_MAX = 1e10
host.STEPS_MAX = STEPS_MAX
-- Number of bytes of a pattern that C reads in one step.
local STEP_BYTES = 8
-- Each repetition also needs a level of C's stack, so C gets no more than these.
local FACTORIALS = {1}
for count = 2, 50 do FACTORIALS[count] = FACTORIALS[count - 1] * count end
-- Every set can be written in so many bytes.
local SET_BYTES = 520
local CHARACTERS = ''
for code = 0, 255 do CHARACTERS = CHARACTERS .. char(code) end

-- Returns a function to call between two attempts. It ends a script that must stop. For long subjects it does not wait
-- for the hook, because a single instruction may read the whole subject.
local function guard(subject)
  local size, total = #subject, 0
  return function()
    total = total + size
    if total > INTERRUPT_BYTES then
      total = 0
      host.run_hook()
    end
    if host.killed then host.stop_if_killed() end
  end
end

-- Returns the end of the class (`a`, `%a` or `[a]`) that starts at a position, or nil if it has none.
local function class_end(pattern, at)
  local first = sub(pattern, at, at)
  if first == '%' then return at < #pattern and at + 1 or nil end
  if first ~= '[' then return at end
  at = at + (sub(pattern, at + 1, at + 1) == '^' and 2 or 1)
  repeat
    if at > #pattern then return nil end
    at = at + (sub(pattern, at, at) == '%' and 2 or 1)
  until sub(pattern, at, at) == ']'
  return at
end

-- Returns a short set with the same characters as a long one. C reads the set again for each character of a repetition.
local function shortened(set)
  local members, anchored = {}, '^' .. set
  for code = 0, 255 do
    host.stop_if_killed()
    local member = char(code)
    if find(member, anchored) then members[#members + 1] = code == 0 and '%z' or gsub(member, '%W', '%%%0') end
  end
  return members[1] and '[' .. concat(members) .. ']' or '[^%z%Z]'
end

-- Returns the part of a pattern that starts at a position: its kind, its text, and the position after it.
local function next_part(pattern, at)
  local mark, after = match(pattern, '^(%(?%)?)()', at)
  if mark ~= '' then return mark, mark, after end
  if at == #pattern and sub(pattern, at) == '$' then return '$', '$', at + 1 end
  local reference = match(pattern, '^%%(%d)', at)
  if reference then return '%', reference, at + 2 end
  if match(pattern, '^%%b', at) then
    if at + 3 > #pattern then return nil end
    return 'text', sub(pattern, at, at + 3), at + 4
  end
  local is_frontier = match(pattern, '^%%f', at)
  if is_frontier and sub(pattern, at + 2, at + 2) ~= '[' then return nil end
  local last = class_end(pattern, is_frontier and at + 2 or at)
  if not last then return nil end
  local text = sub(pattern, at, last)
  if is_frontier then return 'text', text, last + 1 end
  if #text > SET_BYTES then text = shortened(text) end
  if match(text, '^[^%w.]$') then text = '%' .. text end
  local repetition = match(pattern, '^[-*+?]', last + 1)
  return repetition or 'class', text, last + (repetition and 2 or 1)
end

-- Functions that create the function for a part. `rest` is the function for the rest of the pattern, and `first` the
-- class with which the rest must begin, or an empty string.
local create = {}

function create.text(state, text, rest)
  local subject = state.subject
  text = '^' .. text
  return function(at)
    local _, last = find(subject, text, at)
    if last then return rest(last + 1) end
  end
end

create['$'] = create.text

create['*'] = function(state, class, rest, first, repetition)
  local subject, check, run = state.subject, state.check, '^' .. class .. (repetition or '*') .. first
  local least, width = repetition and 1 or 0, first == '' and 0 or 1
  return function(at)
    local _, last = find(subject, run, at)
    if not last then return nil end
    for after = last + 1 - width, at + least, -1 do
      local found = rest(after)
      if found then return found end
      check()
    end
  end
end

create['+'] = function(state, class, rest, first)
  return create['*'](state, class, rest, first, '+')
end

create['-'] = function(state, class, rest, first)
  local subject, check, width = state.subject, state.check, first == '' and 0 or 1
  local nearest, next_one = '^' .. class .. '-' .. first, '^' .. class .. class .. '-' .. first
  return function(at)
    local _, last = find(subject, nearest, at)
    while last do
      local after = last + 1 - width
      local found = rest(after)
      if found then return found end
      check()
      _, last = find(subject, next_one, after)
    end
  end
end

create['?'] = function(state, class, rest)
  local subject, check = state.subject, state.check
  class = '^' .. class
  return function(at)
    local found = find(subject, class, at) and rest(at + 1)
    if found then return found end
    check()
    return rest(at)
  end
end

create['('] = function(state, number, rest)
  local starts = state.starts
  return function(at)
    starts[number] = at
    return rest(at)
  end
end

create['()'] = create['(']

create[')'] = function(state, number, rest)
  local ends = state.ends
  return function(at)
    ends[number] = at - 1
    return rest(at)
  end
end

create['%'] = function(state, number, rest)
  local subject, starts, ends = state.subject, state.starts, state.ends
  -- A position never matches.
  if state.captures[number] == POSITION then return function() end end
  return function(at)
    local size = ends[number] - starts[number] + 1
    if sub(subject, at, at + size - 1) == sub(subject, starts[number], ends[number]) then return rest(at + size) end
  end
end

function create.malformed()
  return function() return MALFORMED end
end

-- Returns the number of the capture that a part begins, ends or refers to, or nil if the pattern is malformed.
local function capture_number(captures, kind, text)
  if kind == '%' then
    local number = tonumber(text)
    return captures[number] ~= OPEN and captures[number] and number
  end
  local number = #captures
  if kind == ')' then
    while captures[number] and captures[number] ~= OPEN do number = number - 1 end
    if number == 0 then return nil end
    captures[number] = TEXT
    return number
  end
  if number == CAPTURES_MAX then return nil end
  captures[number + 1] = kind == '(' and OPEN or POSITION
  return number + 1
end

-- Arguments and result of the last call of split() for a short pattern. Scripts often use one many times in a row.
local last_pattern, last_anchor, last_parts

-- Splits a pattern into parts. Each has a kind, a text (or the number of its capture), and the class with which it must
-- begin, or an empty string. If the pattern begins with `anchor`, it matches only at the start.
local function split(pattern, anchor)
  if pattern == last_pattern and anchor == last_anchor then return last_parts end
  local given = pattern
  -- For C, a zero byte ends the pattern.
  pattern = match(pattern, '^%Z*')
  local is_anchored = anchor and sub(pattern, 1, 1) == anchor
  if is_anchored then pattern = sub(pattern, 2) end
  local parts, captures, at, repetitions = {}, {}, 1, 0
  while at <= #pattern do
    host.stop_if_killed()
    local last = parts[#parts]
    local kind, text, after = next_part(pattern, at)
    if kind and find(kind, '^[()%%]') then text = capture_number(captures, kind, text) end
    if not text then
      -- C raises the error when a match reaches this part.
      parts.malformed = '^' .. (kind == '(' and rep('(', CAPTURES_MAX) or '') .. sub(pattern, at)
      kind, text, after = 'malformed', '', #pattern + 1
    end
    if REPEATED[kind] then repetitions = repetitions + 1 end
    if last and last.kind == 'text' and (kind == 'text' or kind == 'class') and #last.text < TEXT_BYTES then
      last.text = last.text .. text
    else
      local first = (kind == 'class' or kind == '+') and text or ''
      parts[#parts + 1] = {kind = kind == 'class' and 'text' or kind, text = text, first = first}
    end
    at = after
  end
  if repetitions > REPETITIONS_MAX then error('pattern too complex') end
  parts.captures, parts.is_anchored = captures, is_anchored
  if #given <= TEXT_BYTES then last_pattern, last_anchor, last_parts = given, anchor, parts end
  return parts
end

-- Returns the state of a search: the subject, its captures, and the function that matches the pattern at a position.
local function compile(subject, pattern, anchor)
  -- The subject may be a number.
  subject = subject .. ''
  local parts = split(pattern, anchor)
  local state = {
    subject = subject, check = guard(subject), is_anchored = parts.is_anchored, malformed = parts.malformed,
    captures = parts.captures, starts = {}, ends = {},
  }
  local run, first = function(position) return position end, ''
  for index = #parts, 1, -1 do
    local part = parts[index]
    run = create[part.kind](state, part.text, run, first)
    if not find(part.kind, '^[()]') then first = part.first end
  end
  state.run, state.first = run, first
  return state
end

-- Returns the first and last position of the next match, or nil.
local function search(state, at)
  local subject, run, first = state.subject, state.run, state.first
  repeat
    state.check()
    if not state.is_anchored then at = find(subject, first, at) end
    local after = at and run(at)
    if after == MALFORMED then find('', state.malformed) end
    if after then return at, after - 1 end
    at = at and at + 1
  until not at or state.is_anchored or at > #subject + 1
end

-- Returns a capture of the match between two positions. Without captures, the first one is the whole match.
local function capture(state, number, first, last)
  local kind = state.captures[number]
  if kind == TEXT then return sub(state.subject, state.starts[number], state.ends[number]) end
  if kind == POSITION then return state.starts[number] end
  if kind == OPEN then error('unfinished capture') end
  if number > 1 then error('invalid capture index') end
  return sub(state.subject, first, last)
end

local function all_captures(state, count, first, last)
  local found = {}
  for number = 1, count do found[number] = capture(state, number, first, last) end
  return unpack(found, 1, count)
end

-- Returns the text for a match: the template, with captures instead of `%1` and the like.
local function expand(state, template, first, last)
  local pieces, at = {}, 1
  local percent = find(template, '%', 1, true)
  while percent do
    local value = sub(template, percent + 1, percent + 1)
    pieces[#pieces + 1] = sub(template, at, percent - 1)
    if value == '0' then value = sub(state.subject, first, last)
    elseif find(value, '%d') then value = capture(state, tonumber(value), first, last)
    elseif value == '' then value = '\0' end
    pieces[#pieces + 1] = value
    at = percent + 2
    percent = find(template, '%', at, true)
  end
  return concat(pieces) .. sub(template, at)
end

local function replace(state, replacement, first, last)
  local kind, value = type(replacement), nil
  if kind == 'function' then value = replacement(all_captures(state, max(#state.captures, 1), first, last))
  elseif kind == 'table' then value = replacement[capture(state, 1, first, last)]
  else return (expand(state, replacement, first, last)) end
  if not value then return sub(state.subject, first, last) end
  if type(value) ~= 'string' and type(value) ~= 'number' then
    error('invalid replacement value (a ' .. type(value) .. ')')
  end
  return value
end

-- The functions take the same arguments as those of C, but only valid subjects and patterns. C checks the others.
local patterns = {}

function patterns.find(subject, pattern, init, plain)
  local at = find(subject, '()', init)
  -- C takes a pattern without special characters as plain text.
  plain = plain or not find(match(pattern, '^%Z*'), '[%^$*+?.(%[%%-]')
  if plain then pattern = gsub(gsub(pattern, '[^%w%z]', '%%%0'), '%z', '%%z') end
  local state = compile(subject, pattern, '^')
  local first, last = search(state, at)
  if not first then return nil end
  return first, last, all_captures(state, #state.captures, first, last)
end

function patterns.match(subject, pattern, init)
  local at = match(subject, '()', init)
  local state = compile(subject, pattern, '^')
  local first, last = search(state, at)
  if not first then return nil end
  return identity(all_captures(state, max(#state.captures, 1), first, last))
end

function patterns.gmatch(subject, pattern)
  local state, at = compile(subject, pattern), 1
  return function()
    if at > #state.subject + 1 then return end
    local first, last = search(state, at)
    if not first then return end
    at = max(first, last) + 1
    return identity(all_captures(state, max(#state.captures, 1), first, last))
  end
end

function patterns.gsub(subject, pattern, replacement, limit)
  subject = subject .. ''
  local count_max = #subject + 1
  if limit ~= nil then count_max = select(2, gsub(subject, '', '', limit)) end
  gsub('', 'x', replacement)
  local state = compile(subject, pattern, '^')
  local pieces, count, at = {}, 0, 1
  while count < count_max do
    local first, last = search(state, at)
    if not first then break end
    count = count + 1
    pieces[#pieces + 1] = sub(subject, at, first - 1)
    pieces[#pieces + 1] = replace(state, replacement, first, last)
    -- After an empty match, the next character is copied.
    if last < first then pieces[#pieces + 1] = sub(subject, first, first) end
    at = max(first, last) + 1
    if state.is_anchored or at > #subject + 1 then break end
  end
  return concat(pieces) .. sub(subject, at), count
end

-- Returns whether no character belongs to both classes.
local function are_disjoint(class, other)
  local _, count = gsub(CHARACTERS, other, '')
  local _, count_outside = gsub(gsub(CHARACTERS, class, ''), other, '')
  return count == count_outside
end

-- Returns the length of a subject that C may match with so many repetitions. If n characters are divided among k
-- repetitions, there are about n^k / k! ways, and each may read the whole pattern.
local function length_max(count, pattern)
  local linear = STEPS_MAX / max(#pattern, 1)
  if count == 0 then return linear end
  if not FACTORIALS[count] then return -1 end
  local ways = STEPS_MAX / max(#pattern / STEP_BYTES, 1)
  return min(linear, (ways * FACTORIALS[count]) ^ (1 / count) - (count + 1) / 2)
end

-- Returns the length up to which C matches every subject in less than about STEPS_MAX steps, or a lower bound that is
-- enough for a subject of `size` bytes.
--
-- The start of the match counts as a repetition. One that can end at a single position only, such as `%d+` before `:`,
-- does not. Nor does one that is never repeated, because the rest of the pattern matches everywhere.
function patterns.subject_max(pattern, size)
  -- Each repetition has at least two characters.
  local lower = length_max(ceil(#pattern / 2) + 1, pattern)
  if size <= lower then return lower end
  pattern = match(pattern, '^%Z*')
  local _, marks = gsub(pattern, '[-*+?]', '')
  local _, others = gsub(pattern, '%%[b%d]', '')
  lower = length_max(marks + others + 1, pattern)
  if size <= lower then return lower end
  local parts = split(pattern, '^')
  local count, linear, first, is_end = 0, 0, '', true
  -- Whether the rest matches everywhere, whether it is empty but for optional parts and `$`, and whether it can fail
  -- after many steps.
  local matches_always, is_optional, can_fail = true, true, false
  for index = #parts, 1, -1 do
    local part = parts[index]
    local kind = part.kind
    if REPEATED[kind] and matches_always then linear = 1
    elseif REPEATED[kind] and (is_end or first ~= '' and are_disjoint(part.text, first)) then linear, can_fail = 1, true
    elseif REPEATED[kind] or kind == '%' or find(part.text, '%b', 1, true) then count, can_fail = count + 1, true end
    if not find(kind, '^[()]') then
      first = part.first
      is_end = is_end and kind == '$'
      local is_skipped = kind == '*' or kind == '-' or kind == '?'
      is_optional = is_optional and (is_skipped or kind == '$')
      matches_always = is_skipped and (matches_always or is_optional and part.text == '.' and kind ~= '?')
      can_fail = can_fail and not matches_always
    end
  end
  if can_fail and not parts.is_anchored then count = count + 1 end
  return length_max(count + linear, pattern)
end

return patterns
