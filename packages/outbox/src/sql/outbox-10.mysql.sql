-- See outbox-10.postgres.sql. Only MariaDB knows IF NOT EXISTS here.
create index /*M! if not exists */ outbox_key_block_until on outbox_key_block (`partition`, until)
