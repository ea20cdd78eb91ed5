-- The entries of one copy. KEYS: 1 head (epoch, notes, last), 2 places in order, 3 bodies by place, 4 keys by place, with
-- `-` before that of a deletion and `+` before others, 5 the place of the same key before, by place, 6 the newest place by key.
local head, order, bodies, keys, before, newest = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5], KEYS[6]

local function forget(...)
  redis.call('ZREM', order, ...)
  redis.call('HDEL', bodies, ...)
  redis.call('HDEL', keys, ...)
  redis.call('HDEL', before, ...)
end
