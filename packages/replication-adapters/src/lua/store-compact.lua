-- ARGV: up to where, up to where tombstones may go, the same of the call before.

-- Calls `visit` with the places of a range, 500 at a time, and with their marked keys.
local function pages(after, to, visit)
  local all = redis.call('ZRANGEBYSCORE', order, '(' .. after, to)
  for from = 1, #all, 500 do
    local places = { unpack(all, from, math.min(from + 499, #all)) }
    visit(places, redis.call('HMGET', keys, unpack(places)))
  end
end

-- Unlinks these places from the ones that they replaced, and returns those.
local function unlink(places)
  local earlier = {}
  if #places == 0 then return earlier end
  for _, seq in ipairs(redis.call('HMGET', before, unpack(places))) do
    if seq then earlier[#earlier + 1] = seq end
  end
  redis.call('HDEL', before, unpack(places))
  return earlier
end

pages(ARGV[3], ARGV[1], function(places, names)
  local writes = {}
  for at, key in ipairs(names) do
    -- Marks of epochs stay.
    if key and #key > 1 then writes[#writes + 1] = places[at] end
  end
  local replaced = unlink(writes)
  while #replaced > 0 do
    local earlier = unlink(replaced)
    forget(unpack(replaced))
    replaced = earlier
  end
end)
pages(ARGV[4], ARGV[2], function(places, names)
  for at, key in ipairs(names) do
    if key:sub(1, 1) == '-' and #key > 1 then
      if redis.call('HGET', newest, key:sub(2)) == places[at] then redis.call('HDEL', newest, key:sub(2)) end
      forget(places[at])
    end
  end
end)
return {}
