-- Renews a vote of Redlock. ARGV: owner, leaseMs.
-- Returns the mode of the vote; without a vote, the server's time in milliseconds, from which the deadline of a regain counts.
-- A full server (maxmemory) refuses a script whose first write needs memory. This HDEL needs none.
redis.call('HDEL', lock, '\n')
if changed then handOver() end
local own = find(ARGV[1])
if own then keep(own, tonumber(ARGV[2])) end
if own or changed then save() end
return own and own[2] or math.floor(now / 1000)
