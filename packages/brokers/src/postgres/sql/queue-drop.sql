-- Parameters: group, topics, most rows.
delete from queue_message
where group_name = $1 and seq = any (array(
  select seq from queue_message where group_name = $1 and topic = any ($2::text[]) order by seq limit $3::integer))
