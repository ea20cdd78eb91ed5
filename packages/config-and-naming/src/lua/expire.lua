-- Begins every script: removes what has expired, as a change of its own. Keys:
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
end
