-- Parameters: name, the lowest key, the key before which to end (null: none), the most keys.
-- One step in the index for each key, however many entries it has.
-- The subqueries hide the name from the planner, whose statistics may say that this copy is empty.
with recursive found (key, number) as (
  select (select min(key) from quorate_entry where name = (select $1::text) and key >= $2), 1
  union all
  select (select min(entry.key) from quorate_entry as entry where entry.name = (select $1::text) and entry.key > found.key), number + 1
  from found
  where found.key is not null and number < $4 and ($3::text is null or found.key < $3)
)
select key as entry_key from found where key is not null and ($3::text is null or key < $3) order by number
