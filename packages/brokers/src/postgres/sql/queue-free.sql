-- Parameters: group, its topics as queue_message_lane has them, numbers to keep, holder; null for any. Frees messages that
-- somebody took and has not finished.
update queue_message
set holder = null, until = null
where group_name = $1 and (group_name || chr(1) || topic) collate "C" = any ($2::text[]) and holder is not null
  and seq <> all ($3::bigint[]) and (holder = $4 or $4::text is null)
