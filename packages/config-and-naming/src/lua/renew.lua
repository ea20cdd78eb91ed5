-- Gives the keys from ARGV[2] on ARGV[1] milliseconds to live, and returns those that are there.
local kept = {}
for at = 2, #ARGV do
  if redis.call('HEXISTS', entries, ARGV[at]) == 1 then
    table.insert(kept, ARGV[at])
    -- A full server (maxmemory) allows the ZADD only after a write that needs no memory.
    if redis.call('ZREM', times, ARGV[at]) == 1 then redis.call('ZADD', times, now + ARGV[1], ARGV[at]) end
  end
end
return kept
