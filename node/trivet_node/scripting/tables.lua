-- Stores the entries of a TableBuilder (tables.py).

local host = ...
local select, unpack = select, unpack
local TABLE, KEY_TABLE, END = {}, {}, {}

-- The open tables, beginning with the list of results, their number, and the table that was closed last.
local open, open_count, closed

local function discard()
  open, open_count, closed = nil
end

local function store(entries, count)
  local TABLE, KEY_TABLE, END = TABLE, KEY_TABLE, END
  local tables, depth = open or {{}}, open_count or 1
  local current = tables[depth]
  for index = 2, count, 2 do
    local key, value = entries[index - 1], entries[index]
    if key == KEY_TABLE then key = closed end
    if value == END then
      depth = depth - 1
      closed, current = current, tables[depth]
    elseif value == TABLE or value == KEY_TABLE then
      local new = {}
      if value == TABLE then current[key] = new end
      depth = depth + 1
      tables[depth], current = new, new
    else
      current[key] = value
    end
  end
  open, open_count = tables, depth
end

local builder = {table = TABLE, key_table = KEY_TABLE, ['end'] = END, null = host.null, discard = discard}

-- Returns whether the script must stop.
function builder.store(...)
  store({...}, select('#', ...))
  host.run_hook()
  return host.killed
end

function builder.finish(...)
  store({...}, select('#', ...))
  local results = open[1]
  discard()
  host.lift_limit_if_near()
  return unpack(results)
end

return builder
