-- One row: the messages whose handlers are running or never came back, as JSON. Relays write it only after a crash.
create table outbox_crash_notes (singleton integer primary key, notes text not null);
insert into outbox_crash_notes (singleton, notes) values (1, '')
