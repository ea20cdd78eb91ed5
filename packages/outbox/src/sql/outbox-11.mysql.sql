-- A transaction that publishes shares the slot of its key in outbox_lock, and locks the key's bucket here until it ends. A
-- bucket's row is made when it is first needed. There are at most 1,048,576.
create table if not exists outbox_key_lock (bucket int primary key) engine = InnoDB;

-- One row: the messages whose handlers are running or never came back, as JSON. Relays write it only after a crash.
create table if not exists outbox_crash_notes (singleton int primary key, notes mediumtext character set ascii not null) engine = InnoDB;
insert ignore into outbox_crash_notes (singleton, notes) values (1, '')
