-- The groups that wait for a topic.
create table queue_group (
  topic text not null,
  name text not null,
  primary key (topic, name)
);
-- The member that receives for a group that keeps the order of its keys.
create table queue_lease (
  name text primary key,
  holder text not null,
  until timestamptz not null
);
-- One row for each message and group, deleted when the group is done with it.
create table queue_message (
  group_name text not null,
  seq bigint generated always as identity,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at double precision not null,
  holder text,
  until timestamptz,
  primary key (group_name, seq)
)
