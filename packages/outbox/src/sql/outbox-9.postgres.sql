-- The messages of each queue by topic and key. It has expressions, so that no other statement prefers it to the primary key,
-- and so that a key of any length fits.
create index outbox_message_key on outbox_message (
  (partition * 3 + priority), (left(topic, 255) || chr(1) || left(key, 255)) collate "C", seq
)
