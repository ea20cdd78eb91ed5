// Compares the services' own tables in plain SQL. It shares no code with the toolkit.
import pg from 'pg';
import { auditCheckouts } from './checkout/audit.js';
import { type ServiceName, SERVICES, TOPOLOGY } from './topology.js';

/** Runs a statement on a connection of its own, because servers are killed. */
export async function query<Row extends object>(
  url: string,
  text: string,
  values?: unknown[],
): Promise<Row[]> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  try {
    return (await client.query<Row>(text, values)).rows;
  } finally {
    await client.end();
  }
}

/** The keys whose effects are not 1, 2, … n in that order, where the publisher has committed n events. */
const WRONG_EFFECTS = `
  select key, committed.n, got::text
  from json_to_recordset($1) as committed (key text, n int)
  full join (select key, array_agg(n order by seq) as got from effect where topic = $2 group by key) as applied using (key)
  where got is distinct from array(select generate_series(1, committed.n))`;

/** A local handler runs at least once. */
const WRONG_MAILS = `
  select key from sent
  full join (select key, array_agg(distinct n order by n) as got from mail group by key) as mailed using (key)
  where got is distinct from array(select generate_series(1, sent.n))`;

/** What is wrong or not done yet, and the number of events of each topic. */
export async function audit(
  urlOf: (service: ServiceName) => string,
): Promise<{ findings: string[]; counts: Record<string, number> }> {
  const findings: string[] = [];
  const counts: Record<string, number> = {};
  for (const source of SERVICES) {
    const topic = TOPOLOGY[source].publishes;
    const sent = await query<{ n: number }>(urlOf(source), 'select key, n from sent');
    counts[topic] = sent.reduce((sum, { n }) => sum + n, 0);
    for (const target of SERVICES.filter((one) => TOPOLOGY[one].subscribes.includes(topic)))
      for (const row of await query(urlOf(target), WRONG_EFFECTS, [JSON.stringify(sent), topic]))
        findings.push(`${topic} in ${target}: ${JSON.stringify(row)}`);
    for (const table of ['outbox_message', 'outbox_dead'])
      for (const row of await query(urlOf(source), `select topic, count(*) from ${table} group by topic`))
        findings.push(`${table} of ${source} still has ${JSON.stringify(row)}`);
  }
  for (const row of await query(urlOf('orders'), WRONG_MAILS))
    findings.push(`the mails differ for ${JSON.stringify(row)}`);
  const totals = new Set(Object.values(counts));
  if (totals.size > 1 || totals.has(0))
    findings.push(`each order must cause one event of each topic: ${JSON.stringify(counts)}`);
  const checkouts = await auditCheckouts((service, text, values) => query(urlOf(service), text, values));
  return {
    findings: [...findings, ...checkouts.findings],
    counts: { ...counts, checkouts: checkouts.count },
  };
}
