// Written by `npm run generate` from src/lua/. Edit those files.
export const lua = {
  'expire': `-- Begins every script: removes what has expired, as a change of its own. Keys:
--   entries   hash: key -> revision:value
--   times     sorted set: key -> when it expires, in milliseconds of the server's clock
--   changes   stream: the latest changes, each with its revision as the id, and the time that marks its history
--   counter   the newest revision; also the channel on which it is announced
local entries, times, changes, counter = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local HISTORY = 500
local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)
local revision = tonumber(redis.call('GET', counter) or '0')

local function advance(change)
  revision = revision + 1
  local text = string.format('%d', revision)
  redis.call('SET', counter, text)
  redis.call('XADD', changes, 'MAXLEN', HISTORY, text .. '-0', 'change', cjson.encode(change), 'at', clock[1] .. '.' .. clock[2])
  -- A user may have no channels. The change is made by now, and watchers also poll.
  redis.pcall('PUBLISH', counter, text)
end

local expired = redis.call('ZRANGEBYSCORE', times, '-inf', now)
if #expired > 0 then
  for _, key in ipairs(expired) do redis.call('HDEL', entries, key) end
  redis.call('ZREMRANGEBYSCORE', times, '-inf', now)
  advance({ expired = expired })
end`,
  'read': `-- Returns what changed after the revision ARGV[1] of the history ARGV[2] (empty: any). If that is not known here, it returns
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
return { diverged and 'diverged' or 'all', revision, markNow, found }`,
  'renew': `-- Gives the keys from ARGV[2] on ARGV[1] milliseconds to live, and returns those that are there.
local kept = {}
for at = 2, #ARGV do
  if redis.call('HEXISTS', entries, ARGV[at]) == 1 then
    table.insert(kept, ARGV[at])
    -- A full server (maxmemory) allows the ZADD only after a write that needs no memory.
    if redis.call('ZREM', times, ARGV[at]) == 1 then redis.call('ZADD', times, now + ARGV[1], ARGV[at]) end
  end
end
return kept`,
  'write': `-- Writes the list of JSON in ARGV[1], or nothing if a condition fails.
local writes = cjson.decode(ARGV[1])
for _, write in ipairs(writes) do
  local found = redis.call('HGET', entries, write.key)
  local current = found and tonumber(string.match(found, '^%d+')) or 0
  if write.ifRevision and write.ifRevision ~= current then return { 'conflict', current, write.key } end
end
local change = { written = {}, deleted = {} }
for _, write in ipairs(writes) do
  local key, value = write.key, write.value
  redis.call('ZREM', times, key)
  if value == cjson.null then
    if redis.call('HDEL', entries, key) == 1 then table.insert(change.deleted, key) end
  else
    redis.call('HSET', entries, key, string.format('%d', revision + 1) .. ':' .. value)
    if write.ttlMs then redis.call('ZADD', times, now + write.ttlMs, key) end
    table.insert(change.written, { key, value })
  end
end
advance(change)
return { 'published', revision }`,
} as const;
