-- Parameters: owner, lease in milliseconds, partitions held, their fences, the process, whether it listens, its topics.
with alive as (
  insert into outbox_relay (owner, lease_until, process)
  values ($1, clock_timestamp() + $2::float8 * interval '1 millisecond', $5::text)
  on conflict (owner) do update set lease_until = excluded.lease_until
),
announced as (
  insert into outbox_relay_topics (owner, topics) values ($1, $7::text)
  on conflict (owner) do update set topics = excluded.topics where outbox_relay_topics.topics <> excluded.topics
),
listening as (
  -- Written at most once per lease, because every publisher reads this row.
  update outbox_settings
  set notify_until = clock_timestamp() + 2 * $2::float8 * interval '1 millisecond'
  where $6::boolean and notify_until < clock_timestamp() + $2::float8 * interval '1 millisecond'
),
forgotten as (
  delete from outbox_relay where owner in (
    select owner from outbox_relay
    where lease_until < clock_timestamp() - interval '1 hour' for update skip locked
  )
),
mine as (
  -- In order, as every statement locks several partitions, so that none waits for the other.
  select p.partition
  from unnest($3::integer[], $4::bigint[]) as held (partition, fence)
  join outbox_partition as p on p.partition = held.partition and p.fence = held.fence and p.owner = $1
  order by p.partition
  for no key update of p
),
renewed as (
  update outbox_partition as p
  set lease_until = clock_timestamp() + $2::float8 * interval '1 millisecond'
  from mine
  where p.partition = mine.partition
  returning p.partition
),
unblocked as (
  delete from outbox_key_block where partition = any ($3::integer[]) and until <= statement_timestamp()
    -- A plan from when the table was small reads all of it, so the index is asked first.
    and (select min(partition) from outbox_key_block) is not null
    and statement_timestamp() >= (
      select min((select min(b.until) from outbox_key_block as b where b.partition = held)) from unnest($3::integer[]) as held
    )
)
select json_build_object(
  'history', {history},
  'held', (select coalesce(json_agg(partition), '[]') from renewed),
  'free', (
    select count(*) from outbox_partition where owner is null or owner = $1 or lease_until <= clock_timestamp()
  ) - (select count(*) from renewed),
  'crashed', (select count(*) from outbox_relay where owner <> $1 and lease_until <= clock_timestamp()),
  'paused', (select coalesce(json_agg(topic), '[]') from outbox_paused_topic),
  'signs', json_build_object(
    'blocks', (select min(partition) from outbox_key_block) is not null,
    'dedupeKeys', (select max(seq) from outbox_dedupe) is not null,
    'expiredIds', ((select min(until) from outbox_once) <= date_part('epoch', statement_timestamp()) * 1000) is true
  ),
  'partitions', (select count(*) from outbox_partition),
  'relays', (
    select coalesce(json_agg(json_build_object('owner', owner, 'topics', topics)), '[]')
    from outbox_relay left join outbox_relay_topics using (owner)
    where owner <> $1 and lease_until > clock_timestamp()
  )
)::text as view
