-- The memory of a participant for the calls that it has seen, in its own database.
create table tx_barrier (
  gid text not null,
  branch text not null,
  op text not null,
  seq integer not null,
  -- The op of the call that put the row in: the row of a try with the reason 'cancel' forbids that try.
  reason text not null,
  result text,
  created_at integer not null default (cast(round(unixepoch('subsec') * 1000) as integer)),
  primary key (gid, branch, op, seq)
);

create index tx_barrier_created on tx_barrier (created_at);
