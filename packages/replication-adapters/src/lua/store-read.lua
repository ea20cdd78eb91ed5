-- ARGV: what to read, and its arguments. Returns bodies; load returns the epoch and the notes first, peek the notes and the last place.
if ARGV[1] == 'load' then
  local found = redis.call('HMGET', head, 'epoch', 'notes', 'last')
  return { found[1] or '0', found[2] or '', found[3] and redis.call('HGET', bodies, found[3]) }
end
if ARGV[1] == 'peek' then
  local found = redis.call('HMGET', head, 'notes', 'last')
  return { found[1] or '', found[2] and redis.call('HEXISTS', bodies, found[2]) == 1 and found[2] or '0' }
end
if ARGV[1] == 'get' then
  local found = redis.call('HMGET', newest, unpack(ARGV, 2))
  -- No entry has the place 0.
  for at, seq in ipairs(found) do found[at] = seq or '0' end
  return redis.call('HMGET', bodies, unpack(found))
end
if ARGV[1] == 'at' then
  local seq = redis.call('ZREVRANGEBYSCORE', order, ARGV[2], '-inf', 'LIMIT', 0, 1)[1]
  return { seq and redis.call('HGET', bodies, seq) }
end
-- The places come in growing steps, so that a small page reads few.
local page, bytes, after = {}, 0, ARGV[2]
repeat
  local step = math.min(16 + #page, 5000 - #page)
  local places = redis.call('ZRANGEBYSCORE', order, '(' .. after, '+inf', 'LIMIT', 0, step)
  for _, seq in ipairs(places) do
    local body = redis.call('HGET', bodies, seq)
    page[#page + 1] = body
    bytes, after = bytes + #body, seq
    if bytes >= tonumber(ARGV[3]) then return page end
  end
until #places < step or #page == 5000
return page
