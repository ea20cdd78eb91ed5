-- The messages of each queue by topic and key.
create index outbox_message_key on outbox_message (partition, priority, topic, key, seq)
