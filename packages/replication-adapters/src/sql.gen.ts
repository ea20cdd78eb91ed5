// Written by `npm run generate` from src/sql/. Edit those files.
export const sql = {
  'append.postgres': `-- Parameters: name, epoch, notes, the last entry that the writer knows, the last one from now on, the entries by
-- column, and the notes that the writer expects (null: any).
-- Writes all or, where the head is not as the writer thinks, nothing.
with head as (
  update quorate_replica set epoch = $2, notes = $3, last_seq = $5
  where name = $1 and epoch <= $2 and last_seq = $4 and notes = coalesce($12::text, notes)
  returning name
), written as (
  insert into quorate_entry (name, seq, epoch, at_ms, hash, key, value)
  select head.name, entry.*
  from head, unnest($6::bigint[], $7::bigint[], $8::bigint[], $9::text[], $10::text[], $11::bytea[]) as entry
)
select count(*)::integer as count from head`,
  'compact.postgres': `-- Parameters: name, up to where, up to where tombstones may go, the same of the call before.
-- The statistics may be from before this copy was filled, and a join that is planned for one row takes minutes. So the subquery
-- hides the name from the planner, and each key is looked up as an ordered range, which only the index on keys can deliver.
with written as (
  select array_agg(key) as keys, array_agg(seq) as seqs
  from (
    select key, max(seq) as seq
    from quorate_entry
    where name = (select $1::text) and seq > $4 and seq <= $2 and key <> ''
    group by key
  ) as newest
)
delete from quorate_entry
where ctid = any (array(
  select entry.ctid
  from written, unnest(keys, seqs) as newest (key, seq), lateral (
    select ctid, seq from quorate_entry
    where name = (select $1::text) and key between newest.key and newest.key
    order by key offset 0
  ) as entry
  where entry.seq < newest.seq
  union all
  select ctid from quorate_entry
  where name = (select $1::text) and value is null and key <> '' and seq > $5 and seq <= $3
))`,
  'get.postgres': `-- Parameters: name, keys. The newest entry of each key that has one.
-- The subquery hides the name from the planner, whose statistics may say that this copy is empty.
select entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.key, encode(entry.value, 'hex') as value
from unnest($2::text[]) as wanted (key), lateral (
  select * from quorate_entry where name = (select $1::text) and key = wanted.key collate "C" order by seq desc limit 1
) as entry`,
  'keys.postgres': `-- Parameters: name, the lowest key, the key before which to end (null: none), the most keys.
-- One step in the index for each key, however many entries it has.
-- The subqueries hide the name from the planner, whose statistics may say that this copy is empty.
with recursive found (key, number) as (
  select (select min(key) from quorate_entry where name = (select $1::text) and key >= $2), 1
  union all
  select (select min(entry.key) from quorate_entry as entry where entry.name = (select $1::text) and entry.key > found.key), number + 1
  from found
  where found.key is not null and number < $4 and ($3::text is null or found.key < $3)
)
select key as entry_key from found where key is not null and ($3::text is null or key < $3) order by number`,
  'load.plain': `-- Parameters: name.
select head.epoch as head_epoch, head.notes, entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.entry_key, entry.value
from quorate_replica as head
left join quorate_entry as entry on entry.name = head.name and entry.seq = head.last_seq
where head.name = ?`,
  'load.postgres': `-- Parameters: name.
-- The subquery hides the name from the planner, whose statistics may say that this copy is empty.
select head.epoch as head_epoch, head.notes, entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.key,
  encode(entry.value, 'hex') as value
from quorate_replica as head
left join quorate_entry as entry on entry.name = head.name and entry.seq = head.last_seq
where head.name = (select $1::text)`,
  'peek': `-- Parameters: name.
-- For a join, PostgreSQL reads the whole log if its statistics say that this copy is empty.
select head.notes,
  coalesce((select entry.seq from quorate_entry as entry where entry.name = head.name and entry.seq = head.last_seq), 0) as last_seq
from quorate_replica as head
where head.name = ?`,
  'read.plain': `-- Parameters: name, behind which entry, the most rows, name, how many bytes. The first in any case.
-- The end of the page is found from the lengths alone, so values beyond it are not copied.
select entry.seq, entry.epoch, entry.at_ms, entry.hash, entry.entry_key, entry.value
from (
  select seq, sum(bytes) over (order by seq rows between unbounded preceding and 1 preceding) as bytes_before
  from (
    select seq, length(entry_key) + coalesce(length(value), 0) as bytes
    from quorate_entry where name = ? and seq > ? order by seq limit ?
  ) as page
) as counted
cross join quorate_entry as entry
where entry.name = ? and entry.seq = counted.seq and coalesce(counted.bytes_before, 0) < ?
order by counted.seq`,
  'read.postgres': `-- Parameters: name, behind which entry, how many bytes, the most rows. The first in any case.
-- One row with a list for each column: a driver spends more on each row and field than the server on all of it.
select json_build_array(
    json_agg(seq), json_agg(epoch), json_agg(at_ms), json_agg(hash), json_agg(key), json_agg(octet_length(value))
  )::text as columns,
  encode(string_agg(value, ''), 'hex') as bytes
from (
  select *, sum(octet_length(key) + coalesce(octet_length(value), 0)) over (
    order by seq rows between unbounded preceding and 1 preceding
  ) as bytes_before
  from (select * from quorate_entry where name = $1 and seq > $2 order by seq limit $4) as page
) as counted
where coalesce(bytes_before, 0) < $3`,
  'reapable.plain': `-- Parameters: name, from where and up to where tombstones may go, up to where newer entries count.
select entry.seq
from quorate_entry as entry
where entry.name = ? and entry.value is null and entry.entry_key <> '' and entry.seq > ? and entry.seq <= ?
  and not exists (
    select 1 from quorate_entry as newer
    where newer.name = entry.name and newer.entry_key = entry.entry_key and newer.seq > entry.seq and +newer.seq <= ?
  )`,
  'replaced.plain': `-- Parameters: name, from where and up to where keys were written, name. Entries that a later one there has replaced.
-- The cross join and the plus signs keep SQLite, which has no statistics, from reading the whole log.
select entry.seq
from (
  select entry_key, max(seq) as seq
  from quorate_entry
  where name = ? and seq > ? and seq <= ? and entry_key <> ''
  group by +entry_key
) as newest
cross join quorate_entry as entry
where entry.name = ? and entry.entry_key = newest.entry_key and +entry.seq < newest.seq`,
  'store-1.mysql': `-- One row for each copy that this database keeps. Names and keys are bytes, so that none counts as equal to another.
create table quorate_replica (
  name varbinary(255) primary key,
  epoch bigint not null default 0,
  last_seq bigint not null default 0,
  notes mediumtext character set utf8mb4 not null
) engine = InnoDB;

-- The log, and the data: the value of a key is in its newest entry, and a null is a deletion.
create table quorate_entry (
  name varbinary(255) not null,
  seq bigint not null,
  epoch bigint not null,
  at_ms bigint not null,
  hash varbinary(64) not null,
  entry_key varbinary(255) not null,
  value longblob,
  primary key (name, seq),
  key quorate_entry_key (name, entry_key, seq)
) engine = InnoDB;`,
  'store-1.postgres': `-- One row for each copy that this database keeps. Updated with every write: room for that on the same page.
create table quorate_replica (
  name text primary key,
  epoch bigint not null default 0,
  last_seq bigint not null default 0,
  notes text not null default ''
) with (fillfactor = 50);

-- The log, and the data: the value of a key is in its newest entry, and a null is a deletion.
create table quorate_entry (
  name text not null,
  seq bigint not null,
  epoch bigint not null,
  at_ms bigint not null,
  hash text not null,
  key text collate "C" not null,
  value bytea,
  primary key (name, seq)
);
create index quorate_entry_key on quorate_entry (name, key, seq desc);`,
  'store-1.sqlite': `-- One row for each copy that this database keeps.
create table quorate_replica (
  name text primary key,
  epoch integer not null default 0,
  last_seq integer not null default 0,
  notes text not null default ''
);

-- The log, and the data: the value of a key is in its newest entry, and a null is a deletion.
create table quorate_entry (
  name text not null,
  seq integer not null,
  epoch integer not null,
  at_ms integer not null,
  hash text not null,
  entry_key text not null,
  value blob,
  primary key (name, seq)
) without rowid;
create index quorate_entry_key on quorate_entry (name, entry_key, seq);`,
  'truncate.postgres': `-- Parameters: name, epoch, notes, the last entry that the writer knows, the last one to keep, the notes that the writer
-- expects (null: any).
with head as (
  update quorate_replica set epoch = $2, notes = $3, last_seq = (
    select coalesce(max(seq), 0) from quorate_entry where name = $1 and seq <= $5
  )
  where name = $1 and epoch <= $2 and last_seq = $4 and notes = coalesce($6::text, notes)
  returning name
), cut as (
  delete from quorate_entry as entry using head where entry.name = head.name and entry.seq > $5
)
select count(*)::integer as count from head`,
} as const;
