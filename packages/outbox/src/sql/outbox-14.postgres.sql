-- Tells this outbox from those of other schemas, databases and servers.
create function outbox_identity()
returns text
language plpgsql stable
as $$
begin
  return (select row(tableoid, current_database(), extract(epoch from pg_postmaster_start_time()))::text from outbox_settings);
end
$$
;

-- `reachable` has the identities of the outboxes that the publisher can notify on another connection, or is 'all'. The result is the
-- one of them that it must notify, or null.
--
-- A publisher that has nothing but its transaction notifies in it. Such transactions commit one after the other, so only the holder of
-- a lock does, and the relay finds the others' messages with the polls that follow. The lock changes four times a second, so that
-- a long transaction does not silence the rest.
create function outbox_notify(reachable text)
returns text
language plpgsql
as $$
declare
  outbox text;
begin
  perform from outbox_settings where notify_until > statement_timestamp();
  if not found then
    return null;
  end if;
  if reachable = 'all' then
    return reachable;
  end if;
  outbox := outbox_identity();
  if strpos(reachable, outbox) > 0 then
    return outbox;
  end if;
  -- A full queue of notifications would fail the commit.
  if current_setting('quorate.notified', true) is distinct from outbox and pg_notification_queue_usage() < 0.5 then
    if pg_try_advisory_xact_lock({lock_class}, -2 - (date_part('second', clock_timestamp()) * 4)::integer) then
      perform set_config('quorate.notified', outbox, true), pg_notify('quorate_outbox', '');
    end if;
  end if;
  return null;
end
$$
;

-- Publishes one message, and returns the result of outbox_notify.
create function outbox_insert(topic text, key text, payload text, headers text, id text, priority integer, hash integer, locks_key boolean, reachable text)
returns text
language plpgsql
as $$
declare
  ignored integer;
begin
  if locks_key then
    ignored := outbox_lock_keys(array[hash]);
  end if;
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % {partitions}, hash, id, topic, key, payload::json, headers::json, priority);
  return outbox_notify(reachable);
end
$$
;

-- As in migration 11, with outbox_notify. Earlier releases call it.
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
  perform outbox_notify('');
end
$$
;

-- As in migration 11, with outbox_notify.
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
  perform outbox_notify('');
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % settings.partitions, hash, id, topic, coalesce(key, id), payload, headers, priority);
  return id;
end
$$
