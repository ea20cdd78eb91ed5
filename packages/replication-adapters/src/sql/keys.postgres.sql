-- Parameters: name, the lowest key, the key before which to end (null: none), the most keys.
-- One step in the index for each key, however many entries it has.
with recursive found (key, number) as (
  select (select min(key) from quorate_entry where name = $1 and key >= $2), 1
  union all
  select (select min(entry.key) from quorate_entry as entry where entry.name = $1 and entry.key > found.key), number + 1
  from found
  where found.key is not null and number < $4 and ($3::text is null or found.key < $3)
)
select key as entry_key from found where key is not null and ($3::text is null or key < $3) order by number
