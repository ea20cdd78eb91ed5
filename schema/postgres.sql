-- The result of all migrations, for reading. Written by `npm run generate -- schemas`; `migrate` creates the tables.

create table config_change (
  revision bigint not null,
  key text collate "C" not null,
  value text,
  expired boolean not null,
  mark text not null default (((EXTRACT(epoch FROM now()))::text || '-'::text) || (txid_current())::text),
  constraint config_change_pkey PRIMARY KEY (revision, key)
);

create table config_entry (
  key text collate "C" not null,
  value text not null,
  revision bigint not null,
  expires_at timestamp with time zone,
  constraint config_entry_pkey PRIMARY KEY (key)
);
CREATE INDEX config_entry_expires ON config_entry USING btree (expires_at) WHERE expires_at IS NOT NULL;

create table config_revision (
  singleton boolean not null default true,
  revision bigint not null default 0,
  history_after bigint not null default 0,
  constraint config_revision_pkey PRIMARY KEY (singleton),
  constraint config_revision_singleton_check CHECK (singleton)
);

create table inbox_seen (
  consumer text not null,
  message_id text not null,
  result json,
  seen_at timestamp with time zone not null default clock_timestamp(),
  topic text,
  constraint inbox_seen_pkey PRIMARY KEY (consumer, message_id)
);
CREATE INDEX inbox_seen_age ON inbox_seen USING btree (consumer, seen_at);

create table inbox_series (
  consumer text not null,
  series text not null,
  last_number bigint not null,
  constraint inbox_series_pkey PRIMARY KEY (consumer, series)
);

create table outbox_claim (
  partition_number integer not null,
  owner text not null,
  serial_number integer not null,
  topics text not null,
  lease_until bigint not null,
  constraint outbox_claim_pkey PRIMARY KEY (partition_number, owner)
);

create table outbox_crash_notes (
  singleton integer not null,
  notes text not null,
  constraint outbox_crash_notes_pkey PRIMARY KEY (singleton)
);

create table outbox_dead (
  partition integer not null,
  seq bigint not null,
  key_hash integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload json not null,
  headers json not null,
  attempts integer not null,
  reason text not null,
  created_at timestamp with time zone not null,
  died_at timestamp with time zone not null default clock_timestamp(),
  priority smallint not null default 0,
  constraint outbox_dead_pkey PRIMARY KEY (partition, seq, id)
);
CREATE INDEX outbox_dead_id ON outbox_dead USING btree (id);
CREATE INDEX outbox_dead_topic ON outbox_dead USING btree (topic);

create table outbox_dedupe (
  seq bigint not null generated always as identity,
  hash text not null,
  id text not null,
  state smallint not null,
  token text not null default ''::text,
  due_at bigint,
  latest_at bigint,
  pinned smallint not null default 0,
  topic text,
  message_key text,
  key_hash bigint,
  priority smallint,
  constraint outbox_dedupe_pkey PRIMARY KEY (seq)
);
CREATE INDEX outbox_dedupe_fetched ON outbox_dedupe USING btree (seq) WHERE state = 1 AND message_key <> id;
CREATE INDEX outbox_dedupe_pinned ON outbox_dedupe USING btree (topic, seq) WHERE state = 0 AND pinned = 1;
CREATE INDEX outbox_dedupe_state ON outbox_dedupe USING btree (hash, state, seq);
CREATE INDEX outbox_dedupe_taken ON outbox_dedupe USING btree (seq) WHERE state = 1;
CREATE INDEX outbox_dedupe_token ON outbox_dedupe USING btree (token, hash);

create table outbox_job (
  name text not null,
  state text not null,
  constraint outbox_job_pkey PRIMARY KEY (name)
);

create table outbox_job_run (
  job text not null,
  run_number bigint not null,
  outcome text not null,
  tick_at bigint not null,
  last_tick_at bigint not null,
  ticks bigint not null,
  by_hand integer not null,
  attempts integer not null,
  started_at bigint,
  ended_at bigint not null,
  reason text,
  constraint outbox_job_run_pkey PRIMARY KEY (job, run_number)
);

create table outbox_key (
  name text not null,
  series text not null,
  last_number bigint not null,
  constraint outbox_key_pkey PRIMARY KEY (name)
);

create table outbox_key_block (
  partition integer not null,
  topic text not null,
  key text not null,
  until timestamp with time zone not null,
  reason text not null,
  limit_id text,
  limit_rank smallint,
  limit_seq bigint,
  constraint outbox_key_block_pkey PRIMARY KEY (partition, topic, key)
);
CREATE INDEX outbox_key_block_limit ON outbox_key_block USING btree (topic, limit_id, limit_rank, limit_seq);
CREATE INDEX outbox_key_block_until ON outbox_key_block USING btree (partition, until);

create table outbox_key_lock (
  key_hash integer not null,
  constraint outbox_key_lock_pkey PRIMARY KEY (key_hash)
) /* unlogged */;

create table outbox_message (
  partition integer not null,
  seq bigint not null generated always as identity,
  key_hash integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload json not null,
  headers json not null,
  attempts integer not null default 0,
  last_error text,
  created_at timestamp with time zone not null default clock_timestamp(),
  priority smallint not null default 0,
  constraint outbox_message_pkey PRIMARY KEY (partition, priority, seq)
) with (autovacuum_vacuum_scale_factor=0, autovacuum_vacuum_threshold=20000);
CREATE INDEX outbox_message_key ON outbox_message USING btree ((partition * 3 + priority), (("left"(topic, 255) || chr(1)) || "left"(key, 255)) COLLATE "C", seq);

create table outbox_once (
  hash text not null,
  claim text not null,
  until bigint not null,
  constraint outbox_once_pkey PRIMARY KEY (hash)
);
CREATE INDEX outbox_once_until ON outbox_once USING btree (until);

create table outbox_partition (
  partition integer not null,
  owner text,
  fence bigint not null default 0,
  lease_until timestamp with time zone not null default '-infinity'::timestamp with time zone,
  first_seq bigint not null default 0,
  numbering text,
  constraint outbox_partition_pkey PRIMARY KEY (partition)
);

create table outbox_paused_topic (
  topic text not null,
  constraint outbox_paused_topic_pkey PRIMARY KEY (topic)
);

create table outbox_published (
  seq bigint not null generated always as identity,
  priority smallint not null,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at bigint not null,
  published_at bigint not null,
  constraint outbox_published_pkey PRIMARY KEY (seq)
);
CREATE INDEX outbox_published_age ON outbox_published USING btree (published_at);

create table outbox_recurring (
  id text collate "C" not null,
  due_at bigint,
  retry_at bigint not null default 0,
  saga text not null default ''::text,
  state text not null,
  target text,
  constraint outbox_recurring_pkey PRIMARY KEY (id)
);
CREATE INDEX outbox_recurring_due ON outbox_recurring USING btree (due_at, id);

create table outbox_relay (
  owner text not null,
  lease_until timestamp with time zone not null,
  process text,
  constraint outbox_relay_pkey PRIMARY KEY (owner)
);

create table outbox_relay_topics (
  owner text not null,
  topics text not null,
  constraint outbox_relay_topics_pkey PRIMARY KEY (owner)
);

create table outbox_retained_inbox (
  consumer text not null,
  keep_ms bigint,
  constraint outbox_retained_inbox_pkey PRIMARY KEY (consumer)
);

create table outbox_scheduled (
  seq bigint not null generated always as identity,
  partition integer not null,
  priority smallint not null default 0,
  key_hash integer not null,
  id text not null,
  topic text not null,
  key text not null,
  payload json not null,
  headers json not null,
  created_at timestamp with time zone not null default clock_timestamp(),
  deliver_at timestamp with time zone not null,
  constraint outbox_scheduled_pkey PRIMARY KEY (seq)
);
CREATE INDEX outbox_scheduled_due ON outbox_scheduled USING btree (partition, deliver_at, seq);
CREATE INDEX outbox_scheduled_topic ON outbox_scheduled USING btree (topic, deliver_at);

create table outbox_settings (
  singleton boolean not null default true,
  partitions integer not null,
  notify_until timestamp with time zone not null default '-infinity'::timestamp with time zone,
  constraint outbox_settings_partitions_check CHECK (partitions >= 1 AND partitions <= 1024),
  constraint outbox_settings_pkey PRIMARY KEY (singleton),
  constraint outbox_settings_singleton_check CHECK (singleton)
);

create table outbox_worker (
  owner text not null,
  report text not null,
  expires_at bigint not null,
  constraint outbox_worker_pkey PRIMARY KEY (owner)
);

create table queue_group (
  topic text not null,
  name text not null,
  constraint queue_group_pkey PRIMARY KEY (topic, name)
);

create table queue_lease (
  name text not null,
  holder text not null,
  until timestamp with time zone not null,
  constraint queue_lease_pkey PRIMARY KEY (name)
);

create table queue_message (
  group_name text not null,
  seq bigint not null generated always as identity,
  id text not null,
  topic text not null,
  key text not null,
  payload text not null,
  headers text not null,
  created_at double precision not null,
  holder text,
  until timestamp with time zone,
  lane text collate "C" not null default ''::text,
  deliveries smallint not null default 0,
  constraint queue_message_pkey PRIMARY KEY (group_name, seq)
);
CREATE INDEX queue_message_lane ON queue_message USING btree (((group_name || chr(1)) || topic) COLLATE "C", lane, (seq + 0));

create table quorate_entry (
  name text not null,
  seq bigint not null,
  epoch bigint not null,
  at_ms bigint not null,
  hash text not null,
  key text collate "C" not null,
  value bytea,
  constraint quorate_entry_pkey PRIMARY KEY (name, seq)
);
CREATE INDEX quorate_entry_key ON quorate_entry USING btree (name, key, seq DESC);

create table quorate_idempotency_key (
  id text not null,
  fingerprint text not null,
  response text,
  expires_at bigint not null,
  constraint quorate_idempotency_key_pkey PRIMARY KEY (id)
);
CREATE INDEX quorate_idempotency_expiry ON quorate_idempotency_key USING btree (expires_at);

create table quorate_limit (
  id text not null,
  state text not null,
  expires_at bigint not null,
  constraint quorate_limit_pkey PRIMARY KEY (id)
);

create table quorate_lock (
  key bytea not null,
  fence bigint not null,
  state text not null,
  changed_at timestamp with time zone not null default clock_timestamp(),
  constraint quorate_lock_pkey PRIMARY KEY (key)
) with (fillfactor=50);

create table quorate_lock_floor (
  id integer not null,
  fence bigint not null,
  constraint quorate_lock_floor_id_check CHECK (id = 1),
  constraint quorate_lock_floor_pkey PRIMARY KEY (id)
);

create table quorate_lock_guard (
  key bytea not null,
  fence bigint not null,
  constraint quorate_lock_guard_pkey PRIMARY KEY (key)
) with (fillfactor=50);

create table quorate_lock_since_crash (
  id integer not null,
  constraint quorate_lock_since_crash_id_check CHECK (id = 1),
  constraint quorate_lock_since_crash_pkey PRIMARY KEY (id)
) /* unlogged */;

create table quorate_log (
  log_name text not null,
  epoch bigint not null,
  state bytea not null,
  anchor_index bigint not null,
  anchor_term bigint not null,
  snapshot_id bigint,
  constraint quorate_log_pkey PRIMARY KEY (log_name)
);

create table quorate_log_chunk (
  log_name text not null,
  snapshot_id bigint not null,
  chunk integer not null,
  data bytea not null,
  constraint quorate_log_chunk_pkey PRIMARY KEY (log_name, snapshot_id, chunk)
);

create table quorate_log_entry (
  log_name text not null,
  entry_index bigint not null,
  term bigint not null,
  kind text not null,
  proposal text,
  data bytea not null,
  constraint quorate_log_entry_pkey PRIMARY KEY (log_name, entry_index)
);

create table quorate_log_snapshot (
  log_name text not null,
  snapshot_id bigint not null,
  entry_index bigint not null,
  term bigint not null,
  membership bytea not null,
  size_bytes bigint not null,
  constraint quorate_log_snapshot_pkey PRIMARY KEY (log_name, snapshot_id)
);

create table quorate_migration (
  name text not null,
  id integer not null,
  title text not null,
  checksum text not null,
  done integer not null,
  applied_at timestamp with time zone default clock_timestamp(),
  constraint quorate_migration_pkey PRIMARY KEY (name, id)
);

create table quorate_replica (
  name text not null,
  epoch bigint not null default 0,
  last_seq bigint not null default 0,
  notes text not null default ''::text,
  constraint quorate_replica_pkey PRIMARY KEY (name)
) with (fillfactor=50);

create table saga_instance (
  id text not null,
  definition text not null,
  version integer not null,
  shape text not null,
  status text not null,
  reason text,
  input json not null,
  state json not null,
  error text,
  dedupe_key text,
  deadline_ms double precision not null,
  deadline_at timestamp with time zone,
  next_run_at timestamp with time zone not null,
  lease_owner text,
  fence bigint not null,
  attempts integer not null,
  mail text not null default ''::text,
  mail_count integer not null default 0,
  created_at timestamp with time zone not null default clock_timestamp(),
  decided_at timestamp with time zone,
  ended_at timestamp with time zone,
  queued smallint,
  limit_key text,
  nudged smallint not null default 0,
  priority smallint not null default 0,
  aside_key text collate "C",
  aside_fence bigint,
  aside_due_at timestamp with time zone,
  constraint saga_instance_dedupe UNIQUE (definition, dedupe_key),
  constraint saga_instance_pkey PRIMARY KEY (id),
  constraint saga_instance_status_check CHECK (status = ANY (ARRAY['trying'::text, 'confirming'::text, 'cancelling'::text, 'confirmed'::text, 'cancelled'::text, 'running'::text, 'compensating'::text, 'stuck'::text, 'completed'::text, 'compensated'::text]))
);
CREATE INDEX saga_instance_aside ON saga_instance USING btree (aside_key, priority DESC, created_at) WHERE aside_fence = fence;
CREATE INDEX saga_instance_due ON saga_instance USING btree (next_run_at) WHERE ended_at IS NULL;
CREATE INDEX saga_instance_ended ON saga_instance USING btree (ended_at) WHERE ended_at IS NOT NULL;
CREATE INDEX saga_instance_history ON saga_instance USING btree (definition, COALESCE(reason, ''::text), created_at, id) WHERE ended_at IS NOT NULL;
CREATE INDEX saga_instance_line ON saga_instance USING btree (aside_key, priority DESC, GREATEST(aside_due_at, created_at), created_at) WHERE (aside_fence - fence) = 0;
CREATE INDEX saga_instance_queue ON saga_instance USING btree (queued, definition, limit_key, created_at) WHERE queued IS NOT NULL AND ended_at IS NULL;
CREATE INDEX saga_instance_ready ON saga_instance USING btree (definition, version, priority, next_run_at) WHERE COALESCE(ended_at IS NULL, true) OR num_nulls(ended_at) = 1;
CREATE INDEX saga_instance_trouble ON saga_instance USING btree (status, definition) WHERE status = 'stuck'::text OR status = 'compensated'::text OR status = 'cancelled'::text;
CREATE INDEX saga_instance_turn ON saga_instance USING btree (definition, priority, limit_key, created_at) WHERE queued = 1 AND ended_at IS NULL;

create table saga_instance_deleted (
  definition text not null,
  until_ms bigint not null,
  constraint saga_instance_deleted_pkey PRIMARY KEY (definition)
);

create table saga_instance_gate (
  definition text not null,
  last_key text not null,
  constraint saga_instance_gate_pkey PRIMARY KEY (definition)
);

create table saga_instance_label (
  label text not null,
  id text not null,
  constraint saga_instance_label_id_fkey FOREIGN KEY (id) REFERENCES saga_instance(id) ON DELETE CASCADE,
  constraint saga_instance_label_pkey PRIMARY KEY (label, id)
);
CREATE INDEX saga_instance_label_id ON saga_instance_label USING btree (id);

create table saga_instance_page (
  id text not null,
  page integer not null,
  steps text not null,
  constraint saga_instance_page_id_fkey FOREIGN KEY (id) REFERENCES saga_instance(id) ON DELETE CASCADE,
  constraint saga_instance_page_pkey PRIMARY KEY (id, page)
);

create table saga_instance_paused (
  definition text not null,
  constraint saga_instance_paused_pkey PRIMARY KEY (definition)
);

create table saga_instance_progress (
  id text not null,
  fence bigint not null,
  steps text not null,
  constraint saga_instance_progress_id_fkey FOREIGN KEY (id) REFERENCES saga_instance(id) ON DELETE CASCADE,
  constraint saga_instance_progress_pkey PRIMARY KEY (id)
);

create table saga_instance_pruned (
  id integer not null,
  until_ms bigint not null,
  constraint saga_instance_pruned_pkey PRIMARY KEY (id)
);

create table saga_instance_settings (
  id integer not null,
  database_id text not null,
  constraint saga_instance_settings_pkey PRIMARY KEY (id)
);

create table saga_instance_worker (
  owner text not null,
  report text not null,
  expires_at bigint not null,
  constraint saga_instance_worker_pkey PRIMARY KEY (owner)
);

create table sync_position (
  name text not null,
  position text not null,
  constraint sync_position_pkey PRIMARY KEY (name)
);

create table tx_barrier (
  gid text not null,
  branch text not null,
  op text not null,
  seq integer not null,
  reason text not null,
  result json,
  created_at timestamp with time zone not null default clock_timestamp(),
  stamp text,
  constraint tx_barrier_op_check CHECK (op = ANY (ARRAY['try'::text, 'confirm'::text, 'cancel'::text, 'run'::text, 'compensate'::text])),
  constraint tx_barrier_pkey PRIMARY KEY (gid, branch, op, seq)
);
CREATE INDEX tx_barrier_created ON tx_barrier USING btree (created_at);

create table tx_decision (
  id text not null,
  outcome text not null,
  receipts json not null,
  decided_at timestamp with time zone not null default clock_timestamp(),
  completed_at timestamp with time zone,
  constraint tx_decision_outcome_check CHECK (outcome = ANY (ARRAY['commit'::text, 'abort'::text])),
  constraint tx_decision_pkey PRIMARY KEY (id)
);
CREATE INDEX tx_decision_completed ON tx_decision USING btree (completed_at);
CREATE INDEX tx_decision_open ON tx_decision USING btree (id text_pattern_ops) WHERE completed_at IS NULL;

create table tx_log_history (
  prefix text not null,
  client text not null,
  log_index bigint not null,
  constraint tx_log_history_pkey PRIMARY KEY (prefix)
);

create table tx_log_position (
  prefix text not null,
  log_index bigint not null,
  constraint tx_log_position_pkey PRIMARY KEY (prefix)
);

-- Written by migration 6 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_ack(relay text, partitions integer[], fences bigint[], priorities smallint[], ends integer[], numbers bigint[], id_list json, keep boolean)
 RETURNS integer
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
declare
  ids text[] := array(select json_array_elements_text(id_list));
  first integer;
  places tid[];
  deleted integer;
  total integer := 0;
begin
  for run in 1 .. cardinality(ends) loop
    first := coalesce(ends[run - 1], 0) + 1;
    places := array(
      select m.ctid from outbox_message as m
      where m.partition = partitions[run] and m.priority = priorities[run] and m.seq between numbers[first] and numbers[ends[run]]
        -- IS TRUE makes this a look into a hash table. As a join, it may become a nested loop.
        and ((m.seq, m.id) in (select unnest(numbers[first : ends[run]]), unnest(ids[first : ends[run]]))) is true
        and exists (
          select from outbox_partition as p
          where p.partition = partitions[run] and p.fence = fences[run] and p.owner = relay
        )
    );
    if keep then
      with gone as (delete from outbox_message where ctid = any (places) returning *)
      insert into outbox_published (priority, id, topic, key, payload, headers, created_at, published_at)
      select priority, id, topic, key, payload, headers, date_part('epoch', created_at) * 1000,
        date_part('epoch', statement_timestamp()) * 1000
      from gone
      order by seq;
    else
      delete from outbox_message where ctid = any (places);
    end if;
    get diagnostics deleted = row_count;
    total := total + deleted;
  end loop;
  return total;
end
$function$;

-- Written by migration 6 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_check_start(wanted integer[])
 RETURNS void
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET jit TO 'off'
AS $function$
begin
  if exists (
    select from outbox_partition as p
    cross join (values (1), (0), (-1)) as l (priority)
    cross join lateral (
      select from outbox_message as m
      where m.partition = p.partition and m.priority = l.priority and m.seq < p.first_seq
      limit 1
    ) as m
    where p.partition = any (wanted)
  ) then
    perform from outbox_partition where partition = any (wanted) order by partition for no key update;
    update outbox_partition set first_seq = 0 where partition = any (wanted);
  end if;
end
$function$;

-- Written by migration 10 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_deliver_due(wanted integer[])
 RETURNS double precision
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
declare
  present timestamptz := clock_timestamp();
  next_at timestamptz;
  ready integer[];
begin
  select min(s.deliver_at), array_agg(p.partition order by p.partition) filter (where s.deliver_at <= present)
  into next_at, ready
  from unnest(wanted) as p (partition)
  cross join lateral (
    select deliver_at from outbox_scheduled as s where s.partition = p.partition order by s.deliver_at limit 1
  ) as s;
  if ready is null then
    return extract(epoch from next_at - present)::float8 * 1000;
  end if;
  with due as (
    delete from outbox_scheduled where seq = any (array(
      select s.seq
      from unnest(ready) as p (partition)
      cross join lateral (
        select seq from outbox_scheduled as s
        where s.partition = p.partition and s.deliver_at <= present
        order by s.deliver_at, s.seq limit 1 + 999 / cardinality(ready) for update
      ) as s
    ))
    returning *
  )
  insert into outbox_message (partition, priority, key_hash, id, topic, key, payload, headers, created_at)
  select partition, priority, key_hash, id, topic, key, payload, headers, created_at from due order by deliver_at, seq;
  return 0;
end
$function$;

-- Written by migration 13 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_fetch_heads(wanted integer[], in_flight integer[], most integer, depth integer, only_topics text[], without_topics text[])
 RETURNS TABLE(partition integer, priority smallint, seq bigint, key_hash integer, id text, topic text, key text, payload json, headers json, attempts integer, created_at timestamp with time zone, is_last boolean)
 LANGUAGE plpgsql
 STABLE
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
declare
  present text := outbox_numbering();
  nothing_blocked boolean := not exists (select from outbox_key_block where partition = any (wanted));
  starts bigint[] := array(
    select coalesce((select first_seq from outbox_partition where partition = w.partition and numbering = present), 0)
    from unnest(wanted) as w (partition)
  );
  ignored text;
begin
  -- Only a plan that knows the keys in flight looks them up in a hash table.
  if cardinality(in_flight) > 16 or not nothing_blocked then
    ignored := set_config('plan_cache_mode', 'force_custom_plan', true);
  end if;
  return query
  select m.partition, m.priority, m.seq, m.key_hash, m.id, m.topic, m.key, case when m.ready then m.payload end, m.headers,
    m.attempts, m.created_at, not m.ready
  from unnest(array[1, 0, -1]) as l (priority)
  -- It depends on the priority, so that the planner cannot swap the two loops.
  cross join lateral (select l.priority, * from unnest(wanted, starts) offset 0) as w (priority, partition, first_seq)
  cross join lateral (
    select m.*, row_number() over (order by m.seq rows unbounded preceding) as place,
      m.key_hash <> all (in_flight) and (only_topics is null or m.topic = any (only_topics)) and m.topic <> all (without_topics)
      and (nothing_blocked or not exists (
        select from outbox_key_block as b
        where b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > statement_timestamp()
        offset 0
      )) as ready
    from outbox_message as m
    where m.partition = w.partition and m.priority = w.priority and m.seq >= w.first_seq
    order by m.seq
    limit depth
  ) as m
  where m.ready or m.place = depth
  limit most;
end
$function$;

-- Written by migration 8 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_fetch_keys(queue integer, after_topic text, after_key text, in_flight integer[], depth integer, only_topics text[], without_topics text[])
 RETURNS TABLE(partition integer, priority smallint, seq bigint, key_hash integer, id text, topic text, key text, payload json, headers json, attempts integer, created_at timestamp with time zone, is_last boolean)
 LANGUAGE plpgsql
 STABLE
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
begin
  return query
  select m.partition, m.priority, m.seq, m.key_hash, m.id, m.topic, m.key, case when m.ready then m.payload end, m.headers,
    m.attempts, m.created_at, m.place = depth
  from (
    select m.*, row_number() over () as place,
      m.key_hash <> all (in_flight) and (only_topics is null or m.topic = any (only_topics)) and m.topic <> all (without_topics)
      and not exists (
        select from outbox_key_block as b
        where b.partition = m.partition and b.topic = m.topic and b.key = m.key and b.until > statement_timestamp()
        offset 0
      ) as ready
    from (
      select * from outbox_message as m
      where m.partition * 3 + m.priority = queue
        -- The separator sorts before all that a topic may have, and the character after it before all but the separator.
        and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C"
          > left(after_topic, 255) || coalesce(chr(1) || left(after_key, 255), chr(2))
      order by (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C", m.seq
      limit depth
    ) as m
  ) as m
  where m.ready or m.place = depth;
end
$function$;

-- Written by migration 13 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_find_topics(wanted integer[], topics text[])
 RETURNS TABLE(topic text, partition integer)
 LANGUAGE plpgsql
 STABLE
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
begin
  return query
  select t.topic, p.partition
  from unnest(topics) as t (topic)
  cross join unnest(wanted) as p (partition)
  cross join unnest(array[1, 0, -1]) as l (priority)
  cross join lateral (
    select from outbox_message as m
    where m.partition * 3 + m.priority = p.partition * 3 + l.priority
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" > left(t.topic, 255) || chr(1)
      and (left(m.topic, 255) || chr(1) || left(m.key, 255)) collate "C" < left(t.topic, 255) || chr(2)
    limit 1
  ) as found;
end
$function$;

-- Written by migration 11 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_has_bulk_writer()
 RETURNS boolean
 LANGUAGE plpgsql
AS $function$
begin
  if pg_try_advisory_xact_lock(1364148824, -1) then
    -- Only a rollback gives the lock back.
    raise sqlstate 'QR001';
  end if;
  return true;
exception when sqlstate 'QR001' then
  return false;
end
$function$;

-- Written by migration 14 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_identity()
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
begin
  return (select row(tableoid, current_database(), extract(epoch from pg_postmaster_start_time()))::text from outbox_settings);
end
$function$;

-- Written by migration 14 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_insert(topic text, key text, payload text, headers text, id text, priority integer, hash integer, locks_key boolean, reachable text)
 RETURNS text
 LANGUAGE plpgsql
AS $function$
declare
  ignored integer;
begin
  if locks_key then
    ignored := outbox_lock_keys(array[hash]);
  end if;
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % 16, hash, id, topic, key, payload::json, headers::json, priority);
  return outbox_notify(reachable);
end
$function$;

-- Written by migration 11 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_lock_keys(hashes integer[])
 RETURNS integer
 LANGUAGE plpgsql
AS $function$
declare
  total integer := coalesce(nullif(current_setting('quorate.locked_keys', true), '')::integer, 0) + cardinality(hashes);
  is_bulk boolean := total > 32;
  by_row integer[];
  hash integer;
  slot integer;
  ignored boolean;
begin
  ignored := set_config('quorate.locked_keys', total::text, true) is null;
  if is_bulk then
    is_bulk := outbox_may_lock_rows();
  end if;
  if is_bulk then
    ignored := pg_advisory_xact_lock_shared(1364148824, -1) is null;
  end if;
  foreach hash in array hashes loop
    slot := hash & (4096 - 1);
    if not is_bulk then
      continue when pg_try_advisory_xact_lock(1364148824, slot);
      -- Two transactions that share a slot must not both wait to have it alone.
      if current_setting('quorate.shares_slots', true) is distinct from 'on'
        and not (outbox_has_bulk_writer() and outbox_may_lock_rows()) then
        ignored := pg_advisory_xact_lock(1364148824, slot) is null;
        continue;
      end if;
      ignored := set_config('quorate.shares_slots', 'on', true) is null;
    end if;
    ignored := pg_advisory_xact_lock_shared(1364148824, slot) is null;
    by_row := by_row || hash;
  end loop;
  if by_row is not null then
    perform outbox_lock_rows(by_row);
  end if;
  return total;
end
$function$;

-- Written by migration 11 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_lock_rows(hashes integer[])
 RETURNS void
 LANGUAGE plpgsql
 SET enable_seqscan TO 'off'
 SET jit TO 'off'
AS $function$
declare
  places tid[];
  -- Locking a hash again would visit all its earlier rows, so the latest ones are remembered.
  recent integer[] := coalesce(nullif(current_setting('quorate.locked_rows', true), ''), '{}')::integer[];
  fresh integer[] := array(select unnest(hashes) except select unnest(recent));
begin
  if cardinality(fresh) = 0 then
    return;
  end if;
  perform set_config('quorate.locked_rows', ((fresh || recent)[1:64])::text, true);
  with locked as (insert into outbox_key_lock select unnest(fresh) order by 1 returning ctid as place)
  select array_agg(place) into places from locked;
  delete from outbox_key_lock where ctid = any (places);
end
$function$;

-- Written by migration 11 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_may_lock_rows()
 RETURNS boolean
 LANGUAGE plpgsql
 STABLE
AS $function$
begin
  return has_table_privilege('outbox_key_lock', 'insert') and has_table_privilege('outbox_key_lock', 'select')
    and has_table_privilege('outbox_key_lock', 'delete');
end
$function$;

-- Written by migration 6 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_move_start(wanted integer[], decided bigint, decided_under text)
 RETURNS void
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET jit TO 'off'
AS $function$
begin
  -- The table comes first, as in a truncation, so that the two cannot deadlock.
  lock table outbox_message in access share mode;
  if decided > (select last_value from outbox_message_seq_seq) then
    return;
  end if;
  perform from outbox_partition where partition = any (wanted) order by partition for no key update;
  update outbox_partition as p
  set first_seq = lowest.seq, numbering = decided_under
  from (
    select w.partition, coalesce(min(m.seq), decided + 1) as seq
    from outbox_partition as w
    cross join (values (1), (0), (-1)) as l (priority)
    left join lateral (
      select seq from outbox_message as m
      where m.partition = w.partition and m.priority = l.priority and m.seq <= decided
        and m.seq >= case when w.numbering = decided_under and w.first_seq <= decided + 1 then w.first_seq else 0 end
      order by m.seq
      limit 1
    ) as m on true
    where w.partition = any (wanted)
    group by w.partition
  ) as lowest
  where p.partition = lowest.partition and (p.first_seq, p.numbering) is distinct from (lowest.seq, decided_under);
end
$function$;

-- Written by migration 14 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_notify(reachable text)
 RETURNS text
 LANGUAGE plpgsql
AS $function$
declare
  outbox text;
begin
  perform from outbox_settings where notify_until > statement_timestamp();
  if not found then
    return null;
  end if;
  if reachable = 'all' then
    return reachable;
  end if;
  outbox := outbox_identity();
  if strpos(reachable, outbox) > 0 then
    return outbox;
  end if;
  -- A full queue of notifications would fail the commit.
  if current_setting('quorate.notified', true) is distinct from outbox and pg_notification_queue_usage() < 0.5 then
    if pg_try_advisory_xact_lock(1364148824, -2 - (date_part('second', clock_timestamp()) * 4)::integer) then
      perform set_config('quorate.notified', outbox, true), pg_notify('quorate_outbox', '');
    end if;
  end if;
  return null;
end
$function$;

-- Written by migration 6 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_numbering()
 RETURNS text
 LANGUAGE plpgsql
 STABLE
AS $function$
begin
  return concat_ws(' ', pg_relation_filenode('outbox_message'), pg_relation_filenode('outbox_message_seq_seq'),
    extract(epoch from pg_postmaster_start_time()));
end
$function$;

-- Written by migration 18 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_publish(topic text, key text, payload json, headers json DEFAULT '{}'::json, id text DEFAULT (gen_random_uuid())::text, priority integer DEFAULT 0, in_commit_order boolean DEFAULT true)
 RETURNS text
 LANGUAGE plpgsql
AS $function$
declare
  -- The first four bytes of SHA-256.
  hash integer := ('x' || left(encode(sha256(convert_to(coalesce(key, id), 'UTF8')), 'hex'), 8))::bit(32)::integer;
  settings outbox_settings;
begin
  -- Taken before the row draws its number: so numbers of one key rise in the order in which transactions commit.
  if in_commit_order and key is not null then
    perform outbox_lock_keys(array[hash]);
  end if;
  if key = id and json_typeof(headers) = 'object' then
    -- As text, because jsonb refuses some strings that json takes.
    headers := ('{"quorate-keyed":"true"' || case when strpos(headers::text, '"') > 0 then ',' else '' end
      || substr(headers::text, strpos(headers::text, '{') + 1))::json;
  end if;
  select * into strict settings from outbox_settings;
  perform outbox_notify('');
  insert into outbox_message (partition, key_hash, id, topic, key, payload, headers, priority)
  values ((hash::bigint & 4294967295) % settings.partitions, hash, id, topic, coalesce(key, id), payload, headers, priority);
  return id;
end
$function$;

-- Written by migration 15 of quorate_outbox.
CREATE OR REPLACE FUNCTION outbox_scan(wanted text, partitions integer[], priorities integer[], afters bigint[], depth integer)
 RETURNS TABLE(place integer, seq double precision, key_hash integer, key text, blocked_ms double precision, parked_for text)
 LANGUAGE plpgsql
 STABLE
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_custom_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
begin
  return query
  select w.place::integer - 1, m.seq::float8, m.key_hash, case when m.topic = wanted then m.key end, b.blocked_ms, b.parked_for
  from unnest(partitions, priorities, afters) with ordinality as w (partition, priority, after, place)
  cross join lateral (
    select * from outbox_message as m
    where m.partition = w.partition and m.priority = w.priority and m.seq > w.after
    order by m.seq
    limit depth
  ) as m
  left join lateral (
    select least(date_part('epoch', b.until) - date_part('epoch', statement_timestamp()), 1e9) * 1000 as blocked_ms,
      case when b.reason = 'waits for a limit' then b.limit_id end as parked_for
    from outbox_key_block as b
    where m.topic = wanted and b.partition = m.partition and b.topic = m.topic and b.key = m.key
    offset 0
  ) as b on true;
end
$function$;

-- Written by migration 4 of quorate_queue.
CREATE OR REPLACE FUNCTION queue_first(wanted text, topics text[], member text, most integer, passed text[], shares integer[], after bigint)
 RETURNS bigint[]
 LANGUAGE plpgsql
 STABLE
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
declare
  numbers bigint[] := '{}';
  one_topic text;
  one_lane text;
begin
  foreach one_topic in array topics loop
    one_lane := '';
    while one_lane is not null loop
      if one_lane = '' or (one_lane <> all (passed) and (shares is null or (hashtext(one_lane) & 63) = any (shares))) then
        numbers := array(
          select unnest(numbers) union (
            select seq from queue_message
            where (group_name || chr(1) || topic) collate "C" = wanted || chr(1) || one_topic and lane = one_lane
              and seq + 0 > after and seq + 0 < coalesce(numbers[most], 9223372036854775807) and key <> all (passed)
              and case when shares is null then holder is null or until < statement_timestamp()
                else holder is distinct from member and (hashtext(key) & 63) = any (shares) end
            order by seq + 0 limit most
          )
          order by 1 limit most
        );
      end if;
      one_lane := (
        select lane from queue_message
        where (group_name || chr(1) || topic) collate "C" = wanted || chr(1) || one_topic and lane > one_lane
        order by lane limit 1
      );
    end loop;
  end loop;
  return numbers;
end
$function$;

-- Written by migration 5 of quorate_queue.
CREATE OR REPLACE FUNCTION queue_take_next(wanted text, topics text[], member text, lease_ms double precision, most integer, ordered boolean, passed text[], shares integer[])
 RETURNS SETOF queue_message
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
declare
  numbers bigint[] := queue_first(wanted, topics, member, most, passed, shares, 0);
  places tid[] := '{}';
  one_topic text;
begin
  if ordered then
    places := array(
      select m.ctid from unnest(numbers) as n, lateral (
        select ctid from queue_message
        where group_name = wanted and seq = n and (shares is not null or holder is null or until < statement_timestamp())
        for update
      ) as m
    );
  else
    -- Other members may be taking the same ones.
    while cardinality(numbers) > 0 loop
      places := array(
        select m.ctid from unnest(numbers) as n, lateral (
          select ctid from queue_message
          where group_name = wanted and seq = n and (holder is null or until < statement_timestamp())
          for update skip locked
        ) as m
      );
      exit when cardinality(places) > 0;
      numbers := queue_first(wanted, topics, member, most, passed, shares, numbers[cardinality(numbers)]);
    end loop;
  end if;
  if cardinality(passed) > 0 then
    foreach one_topic in array topics loop
      update queue_message set lane = key where ctid = any (array(
        select ctid from queue_message
        where (group_name || chr(1) || topic) collate "C" = wanted || chr(1) || one_topic and lane = ''
          and seq + 0 < coalesce(numbers[most], 9223372036854775807)
          and key = any (passed) and holder is null and octet_length(key) between 1 and 1000
        order by seq + 0 limit 1000
        for update skip locked
      ));
    end loop;
  end if;
  return query
  update queue_message
  set holder = member, until = clock_timestamp() + lease_ms * interval '1 ms', deliveries = least(deliveries, 32766) + 1
  where ctid = any (places)
  returning *;
end
$function$;

-- Written by migration 2 of quorate_lock.
CREATE OR REPLACE FUNCTION quorate_lock_check_fence()
 RETURNS trigger
 LANGUAGE plpgsql
AS $function$
declare
  state text := coalesce(current_setting('quorate.fence', true), '');
begin
  if state = 'held' or (state = '' and tg_argv[0] = 'allow') then
    return null;
  end if;
  if state = 'stale' then
    raise exception 'a former holder of a lock may not write to %: its fence is stale', tg_table_name
      using errcode = 'QF002', hint = 'Let the StaleFenceError roll back the transaction.';
  end if;
  raise exception 'a write to the fenced table % needs a fence', tg_table_name
    using errcode = 'QF001', hint = 'Call fenceGuard(tx, key, lease.fence) first in the transaction.';
end
$function$;

-- Written by migration 3 of quorate_lock.
CREATE OR REPLACE FUNCTION quorate_lock_free(keys text, fences text, states text)
 RETURNS SETOF integer
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
begin
  return query
  update quorate_lock l
  set fence = l.fence + 1, state = '', changed_at = clock_timestamp()
  from
    unnest(string_to_array(keys, chr(10)), string_to_array(fences, chr(10)), string_to_array(states, chr(10)))
      with ordinality as a (hex, fence, state, n),
    lateral (
      select ctid from quorate_lock
      where key = decode(a.hex, 'hex') and fence = a.fence::bigint and state = a.state
      for update skip locked
    ) held
  where l.ctid = held.ctid
  returning a.n::integer;
end
$function$;

-- Written by migration 3 of quorate_lock.
CREATE OR REPLACE FUNCTION quorate_lock_take(keys text, least_fences text, heads text, leases_ms text, tails text)
 RETURNS TABLE(n bigint, fence bigint, state text, floor bigint, now_ms double precision, taken text)
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
declare
  present double precision := date_part('epoch', clock_timestamp()) * 1000;
begin
  return query
  with
    seen as materialized (
      select
        a.n,
        decode(a.hex, 'hex') as key,
        l.fence,
        l.state,
        f.fence as floor,
        case when coalesce(l.state, '') = '' and greatest(l.fence, f.fence) >= a.least_fence::bigint then
          a.head || (ceil(present)::bigint + a.lease_ms::bigint)::text || ',' || (greatest(l.fence, f.fence) + 1)::text || a.tail
        end as claim
      from
        unnest(
          string_to_array(keys, chr(10)), string_to_array(least_fences, chr(10)), string_to_array(heads, chr(10)),
          string_to_array(leases_ms, chr(10)), string_to_array(tails, chr(10))
        ) with ordinality as a (hex, least_fence, head, lease_ms, tail, n)
        join quorate_lock_floor f on f.id = 1
        -- The limit keeps this a lookup for each key.
        left join lateral (select fence, state from quorate_lock where key = decode(a.hex, 'hex') limit 1) l on true
    ),
    inserted as (
      insert into quorate_lock (key, fence, state)
      select key, floor + 1, claim
      from seen
      where
        claim is not null
        and fence is null
        and floor = (select fence from quorate_lock_floor where id = 1 for share skip locked)
      order by key
      on conflict do nothing
      returning key, state
    ),
    updated as (
      update quorate_lock l
      set fence = greatest(seen.fence, seen.floor) + 1, state = seen.claim, changed_at = clock_timestamp()
      from
        seen,
        lateral (
          select ctid from quorate_lock
          where key = seen.key and fence = seen.fence and seen.claim is not null
          for update skip locked
        ) free
      where l.ctid = free.ctid and (select count(*) from inserted) >= 0
      returning l.key, l.state
    )
  select n, fence, state, floor, present,
    case when ((key, claim) in (select * from inserted union all select * from updated)) is true then claim end
  from seen;
end
$function$;

-- Written by migration 4 of quorate_lock.
CREATE OR REPLACE FUNCTION quorate_lock_take_one(hex text, least_fence bigint, head text, lease_ms bigint, tail text)
 RETURNS text
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_variable
declare
  present bigint := ('x' || left(pg_walfile_name(case when not pg_is_in_recovery() then '0/1'::pg_lsn end), 8))::bit(32)::bigint;
  at_ms double precision := date_part('epoch', clock_timestamp()) * 1000;
  answer text;
begin
  -- Most locks have a row already, which nobody holds.
  update quorate_lock l
  set fence = greatest(free.fence, f.fence) + 1,
    state = head || (ceil(at_ms)::bigint + lease_ms)::text || ',' || (greatest(free.fence, f.fence) + 1)::text || tail,
    changed_at = clock_timestamp()
  from quorate_lock_floor f,
    lateral (
      select ctid, fence from quorate_lock
      where key = decode(hex, 'hex') and state = '' and greatest(fence, f.fence) >= least_fence
        and present = (select fence from quorate_lock where key = '')
      for update skip locked
    ) free
  where f.id = 1 and l.ctid = free.ctid
  returning json_build_array(free.fence, '', f.fence, at_ms, l.state, present, present) into answer;
  if found then
    return answer;
  end if;

  return (
    select json_build_array(t.fence, t.state, t.floor, t.now_ms, t.taken, present, recorded)
    from (select (select fence from quorate_lock where key = '') as recorded offset 0) timeline,
      quorate_lock_take(hex, case when present <> recorded then null else least_fence::text end, head, lease_ms::text, tail) t
  );
end
$function$;

-- Written by migration 19 of quorate_tcc_saga.
CREATE OR REPLACE FUNCTION saga_instance_claim(text, text[], integer[], integer, double precision, boolean, smallint[], double precision[], text)
 RETURNS TABLE(rank integer, id text, definition text, version integer, shape text, status text, reason text, input text, state text, fence bigint, attempts integer, mail_count integer, queued smallint, server text, mail text, created_ms double precision, pruned_ms double precision, now_ms double precision, remaining_ms double precision)
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
begin
return query
-- statement_timestamp() and not clock_timestamp(): only a stable function can bound the scan of the index.
with due as materialized (
select array(
-- One scan of saga_instance_ready for each lane: see scan-starts.ts. The outer limit ends the loop before the lower priorities.
select first.id
from unnest('{2,1,0,-1}'::smallint[]) as p (priority),
  lateral (
    select lane.id
    from unnest($2::text[], $3::integer[], $7::smallint[], $8::float8[]) as w (definition, version, priority, from_ms),
      lateral (
        select s.id, s.next_run_at
        from saga_instance s
        where (coalesce(s.ended_at is null, true) or num_nulls(s.ended_at) = 1)
          and s.definition = w.definition and s.version = w.version and s.priority = w.priority
          and s.next_run_at between to_timestamp(w.from_ms / 1000) and statement_timestamp()
          and ($6::boolean or s.attempts = 0)
        order by s.next_run_at
        limit $4
        for update skip locked
      ) lane
    where w.priority = p.priority and (p.priority = 2 or w.definition not in (select definition from saga_instance_paused))
    order by lane.next_run_at
    limit $4
  ) first
limit $4
) as ids
)
update saga_instance s
set lease_owner = $1,
  fence = s.fence + 1,
  attempts = s.attempts + 1,
  nudged = 0,
  next_run_at = clock_timestamp() + $5::float8 * interval '1 millisecond',
  deadline_at = coalesce(s.deadline_at, clock_timestamp() + s.deadline_ms * interval '1 millisecond')
where s.id = any ((select ids from due)::text[])
returning array_position((select ids from due), s.id) as rank,
  s.id, s.definition, s.version, s.shape, s.status, s.reason, s.input::text as input, s.state::text as state,
  s.fence, s.attempts, s.mail_count, s.queued, (select $9) as server,
  -- See `SHORT_MAIL_BYTES`.
  case when s.shape = '' or octet_length(s.mail) <= 4096 then s.mail else '' end as mail,
  (extract(epoch from s.created_at) * 1000)::float8 as created_ms,
  greatest((select max(until_ms) from saga_instance_pruned),
    (select until_ms from saga_instance_deleted deleted where deleted.definition = s.definition))::float8 as pruned_ms,
  date_part('epoch', clock_timestamp()) * 1000 as now_ms,
  date_part('epoch', s.deadline_at - clock_timestamp()) * 1000 as remaining_ms;
end
$function$;

-- Written by migration 19 of quorate_tcc_saga.
CREATE OR REPLACE FUNCTION saga_instance_refill(worker text, names text[], versions integer[], spare integer, lease_ms double precision, backdated_ms bigint, priorities smallint[], starts_ms double precision[], ids text[], fences bigint[], states text, known_states text, known_server text)
 RETURNS SETOF text
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_sort TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_variable
declare
  server text := extract(epoch from pg_postmaster_start_time())::text;
  stored bigint[];
  wanted integer;
  due text[];
begin
  with completed as (
    update saga_instance s
    set status = 'completed', reason = null, state = u.state::json, error = null, attempts = 1, next_run_at = clock_timestamp(),
      lease_owner = null, ended_at = clock_timestamp()
    from unnest(ids, fences, string_to_array(states, chr(10)), string_to_array(known_states, chr(10)))
        with ordinality as u (id, fence, state, known_state, at),
      lateral (
        select h.ctid from saga_instance h
        -- The coalesce leaves only the primary key to the planner.
        where h.id = u.id and coalesce(
          h.fence = u.fence and h.ended_at is null and h.lease_owner = worker and known_server = server
          and h.status = 'running' and h.state::text = u.known_state
          and (h.mail_count = 0 or strpos(h.mail, '"cancel"') = 0),
          false
        )
        for no key update skip locked
      ) held
    where s.ctid = held.ctid
    returning u.at
  )
  select array(select at from completed) into stored;
  return next array_to_string(stored, ',');

  wanted := cardinality(stored) - spare;
  if wanted <= 0 then
    return;
  end if;
  due := array(
    select first.id
    from unnest('{2,1,0,-1}'::smallint[]) as p (priority),
      lateral (
        select lane.id
        from unnest(names, versions, priorities, starts_ms) as w (definition, version, priority, from_ms),
          lateral (
            select s.id, s.next_run_at
            from saga_instance s
            where (coalesce(s.ended_at is null, true) or num_nulls(s.ended_at) = 1)
              and s.definition = w.definition and s.version = w.version and s.priority = w.priority
              and s.next_run_at between to_timestamp(w.from_ms / 1000) and statement_timestamp()
            order by s.next_run_at
            limit wanted
            for update skip locked
          ) lane
        where w.priority = p.priority and (p.priority = 2 or w.definition not in (select definition from saga_instance_paused))
        order by lane.next_run_at
        limit wanted
      ) first
    -- A poll makes the claim while a note extends a lease, or after a row was backdated.
    where not exists (
      select from saga_instance_worker
      where owner in ('note leases', 'note backdated') and (owner = 'note leases' or expires_at <> backdated_ms)
        and expires_at > (date_part('epoch', statement_timestamp()) * 1000)::bigint
    )
    limit wanted
  );

  return query
  update saga_instance s
  set lease_owner = worker,
    fence = s.fence + 1,
    attempts = s.attempts + 1,
    nudged = 0,
    next_run_at = clock_timestamp() + lease_ms * interval '1 millisecond',
    deadline_at = coalesce(s.deadline_at, clock_timestamp() + s.deadline_ms * interval '1 millisecond')
  where s.id = any (due)
  returning json_build_array(
    array_position(due, s.id), s.id, s.definition, s.version, s.shape, s.status, s.reason, s.state::text, s.fence, s.attempts,
    s.mail_count, s.queued, server,
    -- See `SHORT_MAIL_BYTES`.
    case when s.shape = '' or octet_length(s.mail) <= 4096 then s.mail else '' end,
    (extract(epoch from s.created_at) * 1000)::float8,
    greatest(
      (select max(until_ms) from saga_instance_pruned),
      (select until_ms from saga_instance_deleted deleted where deleted.definition = s.definition)
    )::float8,
    date_part('epoch', clock_timestamp()) * 1000,
    date_part('epoch', s.deadline_at - clock_timestamp()) * 1000
  )::text || chr(10) || s.input::text;
end
$function$;

-- Written by migration 19 of quorate_tcc_saga.
CREATE OR REPLACE FUNCTION saga_instance_store(text[], bigint[], text[], text[], text[], text[], text[], integer[], double precision[], integer[], text[], integer[], text[], text[], text[], text[], text[], text[], text[], text[], text[], text)
 RETURNS TABLE(at integer, mail text, locked integer)
 LANGUAGE plpgsql
 SET enable_bitmapscan TO 'off'
 SET enable_seqscan TO 'off'
 SET enable_mergejoin TO 'off'
 SET plan_cache_mode TO 'force_generic_plan'
 SET jit TO 'off'
AS $function$
#variable_conflict use_column
begin
return query
-- A row that is locked, as by a signal in a transaction that is still open, is skipped and reported: waiting for it would
-- hold up the whole batch.
with given as (
  select *
  from unnest(
    $1::text[], $2::bigint[], $3::text[], $4::text[], $5::text[], $6::text[], $7::text[], $8::integer[], $9::float8[],
    $10::integer[], $11::text[], $12::integer[], $13::text[], $14::text[], $15::text[], $16::text[], $17::text[], $18::text[],
    $19::text[], $20::text[], $21::text[]
  ) with ordinality as u (
    id, fence, why, status, reason, state, error, attempts, delay_ms, mail_count, limit_key, page, steps,
    owner, confirmed_status, confirmed_state, unanswered_status, unanswered_state, last_message, ended, server, at
  )
), held as materialized (
  select id from saga_instance where id = any ($1::text[]) for no key update skip locked
), stored as (
  update saga_instance s
  set status = u.status,
    reason = u.reason,
    state = u.state::json,
    error = u.error,
    attempts = u.attempts,
    next_run_at = clock_timestamp()
      -- A message that the writer does not know yet ends the pause before it begins.
      + case when u.why = 'retry' and (s.mail_count > u.mail_count or s.nudged = 1) then 0 else u.delay_ms end
      * interval '1 millisecond',
    queued = case when u.limit_key is null then s.queued else 1 end,
    limit_key = coalesce(u.limit_key, s.limit_key),
    lease_owner = case when u.why = 'decision' then s.lease_owner end,
    decided_at = case when u.why = 'decision' then clock_timestamp() else s.decided_at end,
    ended_at = case when u.why = 'end' then clock_timestamp() end
  from given u
  -- The rows must be found by primary key. A plain `ended_at is null` lets the planner scan all of saga_instance_due, which
  -- it takes for small although it is full of dead entries: 2.6 ms instead of 0.35 ms for 16 rows. PostgreSQL 19 sees through a
  -- coalesce, but not through a `case`.
  where s.id = any (array(select id from held)) and s.id = u.id and s.fence = u.fence
    and case when s.ended_at is null then true else false end
    -- A cancellation that the writer does not know yet keeps a saga from completing.
    and not (u.status = 'completed' and s.mail_count > u.mail_count and strpos(s.mail, '"cancel"') > 0)
    -- The database still has all that the writer remembers: see `Basis`. The coalesce keeps these out of the join's keys.
    and coalesce(
      s.lease_owner = u.owner and (u.server is null or u.server = $22)
      and (s.status, encode(sha256(convert_to(s.state::text, 'UTF8')), 'hex'))
        in ((u.confirmed_status, u.confirmed_state), (u.unanswered_status, u.unanswered_state))
      and s.mail_count >= u.mail_count and strpos(s.mail, u.last_message) > 0
      and (u.ended is null or not exists (
        select from json_array_elements_text(u.ended::json) as child (id)
        where (select c.ended_at is null from saga_instance c where c.id = child.id)
      )),
      false
    )
  -- The position and not the id: a batch may also hold the write of a former run of the same instance.
  returning u.at, case when s.mail_count > u.mail_count then s.mail end as mail, u.id, u.page, u.steps
), paged as (
  -- A write that got no answer may have left a page of this number.
  insert into saga_instance_page (id, page, steps)
  select id, page, steps from stored where page is not null
  on conflict (id, page) do update set steps = excluded.steps
)
select at::integer as at, mail, 0 as locked from stored
union all
select u.at::integer, null, 1
from given u
where u.id not in (select id from held)
  and (select s.fence = u.fence and s.ended_at is null from saga_instance s where s.id = u.id)
union all
select u.at::integer, news.mail, 1
from given u,
  lateral (
    select s.mail from saga_instance s
    where s.id = u.id and s.fence = u.fence and case when s.ended_at is null then true else false end and s.mail_count > u.mail_count
    limit 1
  ) news
where u.status = 'completed' and u.id in (select id from held) and u.at not in (select at from stored);
end
$function$;

create sequence quorate_lock_fence start 1 increment 1 cache 1;
