-- The messages of each queue by topic and key. Only MariaDB knows IF NOT EXISTS here.
create index /*M! if not exists */ outbox_message_key on outbox_message (`partition`, priority, topic, `key`, seq)
