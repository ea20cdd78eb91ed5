-- Keys that a transaction has locked by a row. It inserts and deletes the row at once, and others that insert the same hash wait
-- until it ends. So the table is always empty, and the number of locks is not limited by the server's shared memory.
create unlogged table outbox_key_lock (key_hash integer primary key);

create function outbox_lock_rows(hashes integer[])
returns void
language plpgsql
set enable_seqscan = off
set jit = off
as $$
declare
  places tid[];
  -- Locking a hash again would visit all its earlier rows, so the latest ones are remembered.
  recent integer[] := coalesce(nullif(current_setting('quorate.locked_rows', true), ''), '{}')::integer[];
  fresh integer[] := array(select unnest(hashes) except select unnest(recent));
begin
  if cardinality(fresh) = 0 then
    return;
  end if;
  perform set_config('quorate.locked_rows', ((fresh || recent)[1:64])::text, true);
  with locked as (insert into outbox_key_lock select unnest(fresh) order by 1 returning ctid as place)
  select array_agg(place) into places from locked;
  delete from outbox_key_lock where ctid = any (places);
end
$$
;

-- Whether some transaction publishes for many keys. Those share the lock -1.
create function outbox_has_bulk_writer()
returns boolean
language plpgsql
as $$
begin
  if pg_try_advisory_xact_lock({lock_class}, -1) then
    -- Only a rollback gives the lock back.
    raise sqlstate 'QR001';
  end if;
  return true;
exception when sqlstate 'QR001' then
  return false;
end
$$
;

-- Locks keys until the transaction ends, and returns how many it has locked so far. The hashes come in the order of their slots.
--
-- There are two ways to lock a key, and each excludes the other: its slot exclusively, or its slot shared and its row. The first
-- is cheaper, and is all that earlier releases know, but it also stops the other keys of the slot. So a transaction takes the
-- second way beyond 32 keys, and so does one that would otherwise wait for such a transaction. All slots come before all rows.
create function outbox_lock_keys(hashes integer[])
returns integer
language plpgsql
as $$
declare
  total integer := coalesce(nullif(current_setting('quorate.locked_keys', true), '')::integer, 0) + cardinality(hashes);
  is_bulk boolean := total > 32;
  by_row integer[];
  hash integer;
  slot integer;
  ignored boolean;
begin
  ignored := set_config('quorate.locked_keys', total::text, true) is null;
  if is_bulk then
    is_bulk := outbox_may_lock_rows();
  end if;
  if is_bulk then
    ignored := pg_advisory_xact_lock_shared({lock_class}, -1) is null;
  end if;
  foreach hash in array hashes loop
    slot := hash & ({lock_slots} - 1);
    if not is_bulk then
      continue when pg_try_advisory_xact_lock({lock_class}, slot);
      -- Two transactions that share a slot must not both wait to have it alone.
      if current_setting('quorate.shares_slots', true) is distinct from 'on'
        and not (outbox_has_bulk_writer() and outbox_may_lock_rows()) then
        ignored := pg_advisory_xact_lock({lock_class}, slot) is null;
        continue;
      end if;
      ignored := set_config('quorate.shares_slots', 'on', true) is null;
    end if;
    ignored := pg_advisory_xact_lock_shared({lock_class}, slot) is null;
    by_row := by_row || hash;
  end loop;
  if by_row is not null then
    perform outbox_lock_rows(by_row);
  end if;
  return total;
end
$$
;

-- A role that was granted its rights before this migration goes on with exclusive slots.
create function outbox_may_lock_rows()
returns boolean
language plpgsql stable
as $$
begin
  return has_table_privilege('outbox_key_lock', 'insert') and has_table_privilege('outbox_key_lock', 'select')
    and has_table_privilege('outbox_key_lock', 'delete');
end
$$
;

-- As in migration 5, with outbox_lock_keys. Without a slot no lock is taken.
create or replace procedure outbox_publish_hashed(topic text, key text, payload text, headers text, id text, priority integer, hash integer, slot integer)
language plpgsql
as $$
declare
  ignored integer;
begin
  if slot is not null then
    ignored := outbox_lock_keys(array[hash]);
  end if;
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % {partitions}, hash, id, topic, key, payload::json, headers::json, priority);
  perform pg_notify('quorate_outbox', '') from outbox_settings where notify_until > statement_timestamp();
end
$$
;

-- As in migration 3, with outbox_lock_keys.
create or replace function outbox_publish(
  topic text,
  key text,
  payload json,
  headers json default '{}',
  id text default gen_random_uuid()::text,
  priority integer default 0,
  in_commit_order boolean default true
)
returns text
language plpgsql
as $$
declare
  -- The first four bytes of SHA-256.
  hash integer := ('x' || left(encode(sha256(convert_to(coalesce(key, id), 'UTF8')), 'hex'), 8))::bit(32)::integer;
  settings outbox_settings;
begin
  -- Taken before the row draws its number: so numbers of one key rise in the order in which transactions commit.
  if in_commit_order and key is not null then
    perform outbox_lock_keys(array[hash]);
  end if;
  select * into strict settings from outbox_settings;
  if settings.notify_until > statement_timestamp() then
    perform pg_notify('quorate_outbox', '');
  end if;
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % settings.partitions, hash, id, topic, coalesce(key, id), payload, headers, priority);
  return id;
end
$$
;

-- One row: the messages whose handlers are running or never came back, as JSON. Relays write it only after a crash.
create table outbox_crash_notes (singleton integer primary key, notes text not null);
insert into outbox_crash_notes (singleton, notes) values (1, '')
