-- Applies changes of PostgreSQL and saves their checkpoint, unless the copy is not in the state that they follow.
-- KEYS: position, the mark of a copy under way, checkpoint, the set of tables.
-- ARGV: the client's key prefix, and a call as JSON (see redis-target.ts).
-- Returns false for another state, and otherwise the cursor of a sweep.
local prefix, call = ARGV[1], cjson.decode(ARGV[2])
if call.expected and (redis.call('get', KEYS[3]) or '') ~= call.expected then return false end
if call.begins then
  for _, name in ipairs(redis.call('smembers', KEYS[4])) do redis.call('unlink', prefix .. name .. ':copied') end
  redis.call('set', KEYS[2], '')
elseif redis.call('exists', KEYS[call.copying and 2 or 1]) == 0 then
  return false
end

-- A reload leaves the checkpoint alone until its end. So each call leaves its number among the marks of the copied rows, where the
-- next one misses it if the server has gone back in time.
local reload = call.reload
if reload then
  local marks = prefix .. reload.tables[1] .. ':copied'
  if reload.step > 0 and redis.call('srem', marks, '#' .. (reload.step - 1)) == 0 then return false end
  if reload.step == 0 or reload.ends then
    for _, name in ipairs(reload.tables) do redis.call('unlink', prefix .. name .. ':copied') end
  end
  if not reload.ends then redis.call('sadd', marks, '#' .. reload.step) end
end
local marksRows = call.copying or reload

-- Removes a page of a table's rows: all of them, or those that the new copy does not have.
if call.sweep then
  local rows, copied = prefix .. call.sweep .. ':rows', prefix .. call.sweep .. ':copied'
  local page = redis.call('sscan', rows, call.cursor, 'count', 1000)
  for _, name in ipairs(page[2]) do
    if not marksRows or redis.call('sismember', copied, name) == 0 then
      redis.call('del', prefix .. name)
      redis.call('srem', rows, name)
    end
  end
  return page[1]
end

-- A row has its usual name, unless another row with other key columns has taken that.
local function nameOf(row)
  if not row.spare then return row.name end
  if redis.call('exists', prefix .. row.spare) == 1 then return row.spare end
  if redis.call('exists', prefix .. row.name) == 1 then
    for column, value in pairs(row.key) do
      if redis.call('hget', prefix .. row.name, column) ~= value then return row.spare end
    end
  end
  return row.name
end

for _, change in ipairs(call.changes) do
  local rows = prefix .. change.table .. ':rows'
  local kept = {}
  if change.old then
    local name = nameOf(change.old)
    for _, column in ipairs(change.unchanged) do kept[column] = redis.call('hget', prefix .. name, column) end
    redis.call('del', prefix .. name)
    redis.call('srem', rows, name)
  end
  if change.new then
    local name = nameOf(change.new)
    redis.call('del', prefix .. name)
    if #change.fields > 0 then redis.call('hset', prefix .. name, unpack(change.fields)) end
    for column, value in pairs(kept) do
      if value then redis.call('hset', prefix .. name, column, value) end
    end
    redis.call('sadd', rows, name)
    redis.call('sadd', KEYS[4], change.table)
    if marksRows then redis.call('sadd', prefix .. change.table .. ':copied', name) end
  end
end

if call.position then
  redis.call('set', KEYS[1], call.position)
  if call.copying then
    for _, name in ipairs(redis.call('smembers', KEYS[4])) do redis.call('unlink', prefix .. name .. ':copied') end
    redis.call('del', KEYS[2])
  end
end
if call.checkpoint then redis.call('set', KEYS[3], call.checkpoint) end
return '0'
