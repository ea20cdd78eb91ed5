-- ARGV: owner, channel ('-': do not wait; '': wait, but nobody listens yet), leaseMs, mode; for semaphores also permits and total.
-- Returns the fence of the grant, 0 for busy, -1 for waiting.
-- The channel '?' is like '-', but busy is then the first holder: { its owner (empty for a reader), the age of its grant in ms }.
local owner, inbox, leaseMs, mode = ARGV[1], ARGV[2], tonumber(ARGV[3]), ARGV[4]
local permits, total = tonumber(ARGV[5] or 1), tonumber(ARGV[6] or 1)

local namesHolder = inbox == '?'
if namesHolder then inbox = '-' end

local free = #holders == 0 and not changed
if not free then
  handOver()
  local own = find(owner)
  if own then
    keep(own, leaseMs)
    save()
    return own[4]
  end
  local waiter = waiterOf(owner)
  if waiter and not alive(waiter) then
    leave(owner, waiter[7])
    waiter = nil
  end
  if not waiter then free = head > tail and not upgradeWaits() and fits(mode, permits, total) end
  if not free then
    if not waiter and inbox == '-' then
      if changed then save() end
      local first = holders[1]
      if not namesHolder or not first then return 0 end
      -- A fence is the time of its grant.
      return { first[2] == 's' and '' or first[1], math.max(0, math.floor((now - first[4]) / 1000)) }
    end
    if not waiter then
      tail = tail + 1
      redis.call('HSET', lock, '\np' .. tail, owner)
      waiter = { mode, permits, total, leaseMs, 0, inbox, tail }
      changed = true
    end
    waiter[4], waiter[5] = leaseMs, math.max(waiter[5], now + leaseMs * 1000)
    if inbox ~= '' and inbox ~= '-' then waiter[6] = inbox end
    redis.call('HSET', lock, '\nw' .. owner, cmsgpack.pack(waiter))
    outlast(waiter[5])
    if changed then save() end
    return -1
  end
end
grant(owner, mode, permits, leaseMs, now + leaseMs * 1000)
save()
return fence
