-- Gives a holder of Redlock a vote that it lacks, unless the request is late or the vote is taken.
-- ARGV: owner, leaseMs, mode, the deadline in milliseconds on this server's clock. Returns 1 if the owner has the vote now, else 0.
local owner, leaseMs, mode = ARGV[1], tonumber(ARGV[2]), ARGV[3]
if now > tonumber(ARGV[4]) * 1000 then return 0 end
if find(owner) then return 1 end
if head <= tail or upgradeWaits() or not fits(mode, 1, 1) then return 0 end
grant(owner, mode, 1, leaseMs, now + leaseMs * 1000)
save()
return 1
