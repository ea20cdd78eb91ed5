-- ARGV: epoch, notes, the last place that the writer knows, the last place to keep of what is there, `=` and the notes that
-- the writer expects (empty: any), then for each new entry its place, its marked key and its body. Writes all or, where
-- the head is not as the writer thinks, nothing, and then returns the head.
local epoch = tonumber(redis.call('HGET', head, 'epoch') or 0)
local last = tonumber(redis.call('HGET', head, 'last') or 0)
if epoch > tonumber(ARGV[1]) or last ~= tonumber(ARGV[3]) then return { epoch, last } end
if ARGV[5] ~= '' and ARGV[5] ~= '=' .. (redis.call('HGET', head, 'notes') or '') then return { epoch, last } end

local keep = tonumber(ARGV[4])
if keep < last then
  for _, seq in ipairs(redis.call('ZREVRANGEBYSCORE', order, '+inf', '(' .. ARGV[4])) do
    local key = redis.call('HGET', keys, seq):sub(2)
    local earlier = redis.call('HGET', before, seq)
    if earlier and redis.call('HEXISTS', bodies, earlier) == 1 then
      redis.call('HSET', newest, key, earlier)
    else
      redis.call('HDEL', newest, key)
    end
    forget(seq)
  end
  last = tonumber(redis.call('ZREVRANGE', order, 0, 0)[1] or 0)
end

-- Six commands for 500 entries, where each entry would need six of its own. `unpack` takes fewer than 8,000 values.
for from = 6, #ARGV, 1500 do
  local names, toOrder, toKeys, toBodies, toNewest, toBefore, written = {}, {}, {}, {}, {}, {}, {}
  for at = from, math.min(from + 1499, #ARGV), 3 do names[#names + 1] = ARGV[at + 1]:sub(2) end
  local stored = redis.call('HMGET', newest, unpack(names))
  for n, key in ipairs(names) do
    local at, field, value = from + 3 * (n - 1), 2 * n - 1, 2 * n
    local seq, earlier = ARGV[at], written[key] or stored[n]
    if earlier then
      table.insert(toBefore, seq)
      table.insert(toBefore, earlier)
    end
    written[key] = seq
    toOrder[field], toOrder[value] = seq, seq
    toKeys[field], toKeys[value] = seq, ARGV[at + 1]
    toBodies[field], toBodies[value] = seq, ARGV[at + 2]
    toNewest[field], toNewest[value] = key, seq
  end
  if #toBefore > 0 then redis.call('HSET', before, unpack(toBefore)) end
  redis.call('ZADD', order, unpack(toOrder))
  redis.call('HSET', keys, unpack(toKeys))
  redis.call('HSET', bodies, unpack(toBodies))
  redis.call('HSET', newest, unpack(toNewest))
  last = tonumber(toOrder[#toOrder])
end
redis.call('HSET', head, 'epoch', ARGV[1], 'notes', ARGV[2], 'last', string.format('%.0f', last))
return {}
