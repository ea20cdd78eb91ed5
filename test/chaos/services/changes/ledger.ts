// What was published and replayed, and its comparison with the services' tables. It shares no code with the toolkit.
import { query } from '../audit.js';

interface Effect {
  readonly who: string;
  readonly topic: string;
  readonly key: string;
  readonly n: number;
  readonly tag: string | null;
  readonly at_ms: number;
}

/** The fate that its options give an event of the topic `note`. */
export interface Note {
  readonly times: readonly number[];
  readonly notBeforeMs?: number;
  readonly tag?: string;
}

export class Ledger {
  /** The numbers of each key, from 1 in the order of their commits. */
  readonly order = new Map<string, number>();
  readonly cart = new Map<string, number>();
  readonly notes = new Map<number, Note>();
  /** The orders that arrived while all replicas of `stock` had the subscriber `audit`, as `key n`. */
  readonly audited = new Set<string>();
  /** The orders as they stood at each replay with new ids. Undefined until `search` exists. */
  replays: ReadonlyMap<string, number>[] | undefined;

  constructor(readonly databaseUrl: (name: string) => string) {}

  /** What is wrong or not done yet. Events wait while no replica has their subscriber. */
  async findings({
    hasCart,
    hasAudit,
  }: {
    readonly hasCart: boolean;
    readonly hasAudit: boolean;
  }): Promise<string[]> {
    const read = (name: string): Promise<Effect[]> =>
      query(this.databaseUrl(name), 'select * from effect order by seq');
    const effects = [...(await read('stock')), ...(await read('shipping'))];
    const numbers = (who: string, topic: string, key: string): number[] =>
      effects.filter((one) => one.who === who && one.topic === topic && one.key === key).map(({ n }) => n);
    const findings: string[] = [];
    const check = (what: string, got: readonly unknown[], expected: readonly unknown[]): void => {
      if (got.join() !== expected.join()) findings.push(`${what}: got ${got.join()} for ${expected.join()}`);
    };
    for (const [key, last] of this.order) {
      for (const [who, topic] of [
        ['stock', 'order'],
        ['shipping', 'order'],
        ['shipping', 'reserved'],
      ] as const)
        check(`${topic} ${key} in ${who}`, numbers(who, topic, key), upTo(last));
      const audited = numbers('audit', 'order', key);
      const owed = upTo(last).filter(
        (n) => audited.includes(n) || (hasAudit && this.audited.has(`${key} ${n}`)),
      );
      check(`order ${key} in audit`, audited, owed);
      if (this.replays === undefined) continue;
      const replayed = this.replays.flatMap((orders) => upTo(orders.get(key) ?? 0));
      check(
        `order ${key} in search`,
        sorted(numbers('search', 'order', key)),
        sorted([...upTo(last), ...replayed]),
      );
    }
    for (const [key, last] of hasCart ? this.cart : [])
      check(`cart ${key} in stock`, numbers('stock', 'cart', key), upTo(last));
    for (const [n, { times, notBeforeMs = 0, tag = null }] of this.notes) {
      const got = effects.filter((one) => one.topic === 'note' && one.n === n);
      if (!times.includes(got.length) || got.some((one) => one.at_ms < notBeforeMs || one.tag !== tag))
        findings.push(`note ${n}: got ${JSON.stringify(got)} for ${JSON.stringify(this.notes.get(n))}`);
    }
    return findings;
  }

  /** The rows that wait or are dead, without those of the topics that match `except`. */
  async leftovers(except: RegExp | undefined): Promise<string[]> {
    const tables = ['outbox_message', 'outbox_scheduled', 'outbox_dead'];
    const text = tables.map(
      (table) => `select '${table}' as place, topic, count(*) from ${table} group by topic`,
    );
    const findings: string[] = [];
    for (const name of ['orders', 'stock', 'shipping'])
      for (const row of await query<{ topic: string }>(this.databaseUrl(name), text.join(' union all ')))
        if (except?.test(row.topic) !== true) findings.push(`${name} still has ${JSON.stringify(row)}`);
    return findings;
  }
}

function upTo(last: number): number[] {
  return Array.from({ length: last }, (_, at) => at + 1);
}

function sorted(numbers: readonly number[]): number[] {
  return numbers.toSorted((a, b) => a - b);
}
