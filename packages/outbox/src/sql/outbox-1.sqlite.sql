-- Times are milliseconds since the Unix epoch.
create table outbox_settings (
  singleton integer primary key check (singleton = 1),
  -- Fixed forever: a key's partition is its hash modulo this number.
  partitions integer not null
);
insert into outbox_settings (singleton, partitions) values (1, {partitions});

-- Messages that are committed and not yet published. One transaction writes at a time, so `seq` rises in the order of the
-- commits.
create table outbox_message (
  seq integer primary key autoincrement,
  partition integer not null,
  priority integer not null default 0,
  -- The first four bytes of SHA-256 of the key.
  key_hash integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  attempts integer not null default 0,
  last_error text,
  created_at integer not null
);
create index outbox_message_turn on outbox_message (partition, priority, seq);

-- Messages that are not due yet. The relay moves them to outbox_message.
create table outbox_scheduled (
  seq integer primary key autoincrement,
  partition integer not null,
  priority integer not null default 0,
  key_hash integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at integer not null,
  deliver_at integer not null
);
create index outbox_scheduled_due on outbox_scheduled (partition, deliver_at);

-- The relay that publishes each partition. `fence` rises with every change of hands.
create table outbox_partition (
  partition integer primary key,
  owner text,
  fence integer not null default 0,
  lease_until integer not null default 0
);
insert into outbox_partition (partition)
with recursive numbers (n) as (select 0 union all select n + 1 from numbers where n + 1 < {partitions})
select n from numbers;

-- Relays that are alive, so that they can share the partitions.
create table outbox_relay (
  owner text primary key,
  lease_until integer not null,
  -- The process, so that a successor on the same machine can see whether it has ended.
  process text
);

-- Keys whose messages wait: after a failure until its backoff is over, after a dead letter forever.
create table outbox_key_block (
  partition integer not null,
  topic text not null,
  key text not null,
  until integer not null,
  reason text not null,
  primary key (partition, topic, key)
) without rowid;

-- Messages that were given up, with the reason.
create table outbox_dead (
  partition integer not null,
  seq integer not null,
  id text not null,
  priority integer not null,
  key_hash integer not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  attempts integer not null,
  reason text not null,
  created_at integer not null,
  died_at integer not null,
  primary key (partition, seq, id)
);
create index outbox_dead_id on outbox_dead (id)
