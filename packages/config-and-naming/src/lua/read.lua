-- Returns what changed after the revision ARGV[1] of the history ARGV[2] (empty: any). If that is not known here, it returns
-- the entries below the prefix ARGV[3].
local after, history, prefix = tonumber(ARGV[1]), ARGV[2], ARGV[3]

-- Tells a change from another one with its revision. Changes without a time are told apart by their content.
local function markOf(change) return change[2][4] or redis.sha1hex(change[2][2]) end
local function markAt(at)
  if at <= 0 then return 'none' end
  local id = string.format('%d-0', at)
  local change = redis.call('XRANGE', changes, id, id)[1]
  return change and markOf(change)
end

local markNow = markAt(revision) or 'none'
local markAfter = after == revision and markNow or markAt(after)
local diverged = history ~= '' and (after > revision or (markAfter ~= nil and markAfter ~= history))
if after >= 0 and after <= revision and not diverged and (markAfter or history == '') then
  local found = redis.call('XRANGE', changes, string.format('%d-0', after + 1), '+')
  if #found == revision - after then
    for at, change in ipairs(found) do found[at] = { change[1], change[2][2], markOf(change) } end
    return { 'changes', revision, markNow, found }
  end
end

local found = {}
for _, key in ipairs(redis.call('HKEYS', entries)) do
  if string.sub(key, 1, #prefix) == prefix then table.insert(found, { key, redis.call('HGET', entries, key) }) end
end
return { diverged and 'diverged' or 'all', revision, markNow, found }
