/** The statements that claim instances in PostgreSQL, and the function that keeps the plan of the usual one. */
import { HISTORY_SQL, NOW_MS } from '@quorate/sql/internal';
import { sql } from '../sql.gen.js';
import { ANY_LEASE, BACKDATED, candidateColumns, unlessExtended } from './sql-notes.js';

const claimOf = (due: string, history = HISTORY_SQL.postgres): string =>
  sql.claim.replace('{history}', () => history).replace('{due}', () => due);

/** Migration 12 contains `claim.sql` and `due.sql`, so a change to these files needs a new migration. */
export const CLAIM: string = claimOf(sql.due);

/** Like {@link CLAIM}, among a list of ids. */
export const CLAIM_AMONG: string = claimOf(sql['due-among']);

/** Like {@link CLAIM_AMONG}, before priorities are migrated. Its list may be null. */
export const CLAIM_UNMIGRATED: string = claimOf(sql['due-unmigrated']);

/** The same claim without the rows whose leases a note extends. */
export function sparingExtended(claim: string): string {
  return claim.replace('or s.attempts = 0)', (condition) => `${condition} ${unlessExtended('postgres')}`);
}

/** The function knows no notes, so it claims nothing while a lease is extended, or a row was backdated since the time in `$9`. */
const callWith = (candidates: string): string => `with due as (
  select claimed.*, notes.*
  from (
    select count(*) filter (where owner = '${ANY_LEASE}' or expires_at <> $9::bigint)::int as notes,
      (max(expires_at) filter (where owner = '${BACKDATED}'))::float8 as backdated_ms
    from saga_instance_worker where owner in ('${ANY_LEASE}', '${BACKDATED}') and expires_at > ${NOW_MS.postgres}
  ) notes
  left join saga_instance_claim($1, $2, $3, case when notes = 0 then $4::integer else 0 end, $5, $6, $7, $8, ${HISTORY_SQL.postgres}) claimed on true
) select *, ${candidates} as candidates from due`;

/** Like {@link CLAIM}, but it always returns a row, which tells of the notes. */
export const CLAIM_CALL: string = callWith('null');

/** The rows that a claim would take without locks. An idle worker asks for a single row, so this looks further. */
const CANDIDATES = sql.due
  .replace('for update skip locked', '')
  .replaceAll('limit $4', () => 'limit $4::integer + 64');

/** Like {@link CLAIM_CALL}. Its first row also has the candidates for `Starvation`, as JSON. */
export const CLAIM_CALL_WITH_CANDIDATES: string = callWith(`case when coalesce(rank, 1) = 1 then (
  select json_agg(candidate order by at)::text
  from unnest(array(\n${CANDIDATES})) with ordinality as next (next_id, at),
    lateral (select ${candidateColumns('postgres')} from saga_instance where id = next_id and queued is distinct from 1 limit 1) candidate
) end`);
