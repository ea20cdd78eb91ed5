// Written by `npm run generate:sql-modules` from src/lua/. Edit those files.
export const lua = {
  'barrier': `-- The barrier around the function \`work\`, which is the user's script. One hash per branch keeps the verdict of each operation.
-- The last key is that hash. The last three arguments are the operation, the one that it undoes or '', and the time to keep.
local keys, args = { unpack(KEYS) }, { unpack(ARGV) }
local hash = table.remove(keys)
local keep_ms = table.remove(args)
local undoes = table.remove(args)
local op = table.remove(args)

local function recall(name)
  local packed = redis.call('HGET', hash, name)
  return packed and cmsgpack.unpack(packed)
end

local function keep(name, verdict)
  redis.call('HSET', hash, name, cmsgpack.pack(verdict))
  redis.call('PEXPIRE', hash, keep_ms)
  return verdict
end

local first = recall(op)
if first then
  if first[1] == 'executed' or first[1] == 'empty' then first[1] = 'duplicate' end
  return first
end

if undoes ~= '' then
  local done = recall(undoes)
  if not done then keep(undoes, { 'suspended' }) end
  if not done or done[1] ~= 'executed' then return keep(op, { 'empty' }) end
end

-- Redis rolls nothing back, so the verdict is written last: a script that fails can be repeated.
local result = work(keys, args)
if type(result) == 'table' and result.err then return result end
if type(result) == 'table' and result.refused then
  local refusal = { 'refused', tostring(result.refused) }
  -- The other operations have to succeed in the end.
  if op == 'try' or op == 'run' then keep(op, refusal) end
  return refusal
end
return keep(op, { 'executed', result })`,
} as const;
