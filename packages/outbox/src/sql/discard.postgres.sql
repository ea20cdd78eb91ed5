-- Parameters: identifiers. The messages are gone, and their keys go on without them.
with discarded as (
  delete from outbox_dead where id = any ($1::text[]) returning partition, topic, key, id, headers
),
unblocked as (
  delete from outbox_key_block as b using discarded as d
  where b.partition = d.partition and b.topic = d.topic and b.key = d.key and b.reason not like 'a handler runs in %'
)
select topic, id, headers::text as headers from discarded
