-- Times are milliseconds since the Unix epoch. Binary columns compare byte by byte: no collation makes two keys one.
create table if not exists outbox_settings (
  singleton tinyint primary key,
  -- Fixed forever: a key's partition is its hash modulo this number.
  partitions int not null
) engine = InnoDB;
insert ignore into outbox_settings (singleton, partitions) values (1, {partitions});

-- Messages that are committed and not yet published. `seq` rises within a key in the order of the commits.
create table if not exists outbox_message (
  `partition` int not null,
  priority tinyint not null default 0,
  seq bigint not null auto_increment,
  -- The first four bytes of SHA-256 of the key.
  key_hash int not null,
  id varbinary(255) not null,
  topic varbinary(255) not null,
  `key` varbinary(255) not null,
  payload longtext character set utf8mb4 not null,
  headers mediumtext character set utf8mb4 not null,
  attempts int not null default 0,
  last_error text character set utf8mb4,
  created_at bigint not null,
  primary key (`partition`, priority, seq),
  unique key outbox_message_seq (seq)
) engine = InnoDB;

-- Messages that are not due yet. The relay moves them to outbox_message.
create table if not exists outbox_scheduled (
  seq bigint not null auto_increment primary key,
  `partition` int not null,
  priority tinyint not null default 0,
  key_hash int not null,
  id varbinary(255) not null,
  topic varbinary(255) not null,
  `key` varbinary(255) not null,
  payload longtext character set utf8mb4 not null,
  headers mediumtext character set utf8mb4 not null,
  created_at bigint not null,
  deliver_at bigint not null,
  key outbox_scheduled_due (`partition`, deliver_at)
) engine = InnoDB;

-- A transaction that publishes locks the row of its key until it ends, before it draws its number.
create table if not exists outbox_lock (slot int primary key) engine = InnoDB;
insert ignore into outbox_lock (slot)
select a.n + 8 * b.n + 64 * c.n + 512 * d.n
from (select 0 as n union select 1 union select 2 union select 3 union select 4 union select 5 union select 6 union select 7) as a,
  (select 0 as n union select 1 union select 2 union select 3 union select 4 union select 5 union select 6 union select 7) as b,
  (select 0 as n union select 1 union select 2 union select 3 union select 4 union select 5 union select 6 union select 7) as c,
  (select 0 as n union select 1 union select 2 union select 3 union select 4 union select 5 union select 6 union select 7) as d;

-- The relay that publishes each partition. `fence` rises with every change of hands.
create table if not exists outbox_partition (
  `partition` int primary key,
  owner varbinary(255),
  fence bigint not null default 0,
  lease_until bigint not null default 0
) engine = InnoDB;
insert ignore into outbox_partition (`partition`) select slot from outbox_lock where slot < {partitions};

-- Relays that are alive, so that they can share the partitions.
create table if not exists outbox_relay (
  owner varbinary(255) primary key,
  lease_until bigint not null,
  -- The process, so that a successor on the same machine can see whether it has ended.
  process varchar(255)
) engine = InnoDB;

-- Keys whose messages wait: after a failure until its backoff is over, after a dead letter forever.
create table if not exists outbox_key_block (
  `partition` int not null,
  topic varbinary(255) not null,
  `key` varbinary(255) not null,
  until bigint not null,
  reason text character set utf8mb4 not null,
  primary key (`partition`, topic, `key`)
) engine = InnoDB;

-- Messages that were given up, with the reason.
create table if not exists outbox_dead (
  `partition` int not null,
  seq bigint not null,
  id varbinary(255) not null,
  priority tinyint not null,
  key_hash int not null,
  topic varbinary(255) not null,
  `key` varbinary(255) not null,
  payload longtext character set utf8mb4 not null,
  headers mediumtext character set utf8mb4 not null,
  attempts int not null,
  reason text character set utf8mb4 not null,
  created_at bigint not null,
  died_at bigint not null,
  primary key (`partition`, seq, id),
  key outbox_dead_id (id)
) engine = InnoDB
