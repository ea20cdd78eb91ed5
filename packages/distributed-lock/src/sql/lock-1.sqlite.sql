create table quorate_lock (
  key blob not null primary key,
  fence integer not null,
  state text not null,
  -- Seconds since the Unix epoch.
  changed_at real not null
) without rowid;

create table quorate_lock_floor (
  id integer primary key check (id = 1),
  fence integer not null
);

insert into quorate_lock_floor values (1, 0);

create table quorate_lock_guard (
  key blob not null primary key,
  fence integer not null
) without rowid;
