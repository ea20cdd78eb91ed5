// The audit of the bank's tasks. Each query selects the offenders.

/** A fail-over may take back a claim. Its worker learns of that within a lease. */
const LEASE_US = 15_000_000;
/** The server's wall clock and the monotonic clock may drift apart. */
const DRIFT_US = 100_000;

const overlapping = (column: string): string => `
  select task_id, printer, from_us from print_run r
  where exists (select 1 from print_run o where o.${column} = r.${column} and o.from_us < r.from_us and o.to_us > r.from_us)
    and not exists (select 1 from loss l where r.from_us between l.from_us and l.to_us + ${LEASE_US})`;

export const OWED_TASKS = {
  'newest inputs without an end': `
    select id, task_id from wish
    where n in (select max(n) from wish group by task_id) and is_due = 1 and id not in (select id from printed)`,
};

export const WRONG_TASKS = {
  'tasks that ran before their time': `select task_id, due_us, from_us from print_run where from_us < due_us - ${DRIFT_US}`,
  'tasks that failed or were cancelled': `select id from printed where status <> 'completed'`,
  'inputs with several ends': 'select id from printed group by id having count(*) > 1',
  'ends of inputs that were never committed': 'select id from printed where id not in (select id from wish)',
  'inputs that ended after a newer one': `
    select id, task_id from (
      select w.id, task_id, w.n, max(w.n) over (partition by task_id order by p.n) as newest
      from printed p join wish w on w.id = p.id) ends
    where n < newest`,
  'ids with two attempts at once': overlapping('task_id'),
  'attempts beyond the concurrency of their printer': overlapping('printer'),
  'imports with the wrong end': `
    select name, status from import_end where status <> case name when 'huge' then 'failed' else 'completed' end`,
};
