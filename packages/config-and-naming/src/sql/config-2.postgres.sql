-- The mark of a revision: the same in all its rows, and another one wherever the same number is given out again, as after a
-- restore. It is a default, so that every writer sets it.
alter table config_change
  add column mark text not null default extract(epoch from now())::text || '-' || txid_current()::text;
