-- Parameters: group, topics, holder, lease in milliseconds, most rows, keys to pass over. Like queue_take, for an ordered
-- group in which some keys fail.
update queue_message
set holder = $3, until = clock_timestamp() + $4::float8 * interval '1 ms'
where group_name = $1 and seq = any (array(
  select seq from queue_message
  where group_name = $1 and topic = any ($2::text[]) and key <> all ($6::text[])
    and (holder is null or until < clock_timestamp())
  order by seq limit $5::integer for update))
returning seq::text, id, topic, key, payload, headers, created_at
