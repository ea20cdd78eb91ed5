import type { listInDoubt, TransactionInDoubt } from '@quorate/atomic-commit/in-doubt';
import { listPanel, type Panel, type PanelItem, type PanelRow } from '@quorate/inspector';
import { numberOption, optionNames, type Runtime, systemRuntime } from '@quorate/runtime';
import { counted } from './parts/words.js';

type Database = Parameters<typeof listInDoubt>[0];

/** Options of {@link transactionPanel}. */
export interface TransactionPanelOptions {
  /** The database of the managers' `sqlDecisions`. @defaultValue the first of the databases */
  readonly decisions?: Database;
  /** The age from which a prepared transaction is in doubt, in milliseconds. Younger ones are about to end. @defaultValue 30_000 */
  readonly afterMs?: number;
  /** @defaultValue systemRuntime */
  readonly runtime?: Runtime;
}

interface Prepared extends TransactionInDoubt {
  readonly db: Database;
  readonly preparedAt: Date;
  readonly isInDoubt: boolean;
}

/**
 * A panel of the two-phase commits that are prepared in `databases` and have not ended, with what they block and what was decided.
 * `finish` (right `transactions.finish`) commits or rolls one back as its recorded decision says. The panel never decides.
 */
export function transactionPanel(
  databases: readonly Database[],
  options: TransactionPanelOptions = {},
): Panel {
  optionNames('transactionPanel', options, { decisions: true, afterMs: true, runtime: true });
  const { decisions = databases[0], runtime = systemRuntime } = options;
  const afterMs = numberOption('afterMs', options.afterMs ?? 30_000);
  let seenAt = new Map<string, Date>();

  async function read(): Promise<Prepared[]> {
    const { listInDoubt } = await import('@quorate/atomic-commit/in-doubt');
    const all = new Map<string, Prepared>();
    for (const db of databases)
      for (const one of await listInDoubt(db, decisions)) {
        // Without an age from the server, it counts from the first sighting.
        const preparedAt = seenAt.get(one.id) ?? new Date(runtime.now() - (one.ageMs ?? 0));
        all.set(one.id, {
          ...one,
          db,
          preparedAt,
          isInDoubt: runtime.now() - preparedAt.getTime() >= afterMs,
        });
      }
    seenAt = new Map([...all].map(([id, { preparedAt }]) => [id, preparedAt]));
    return [...all.values()];
  }
  const find = async (id: string): Promise<Prepared | undefined> =>
    (await read()).find((one) => one.id === id);

  return listPanel({
    name: 'Transactions',
    columns: ['id', 'status', 'decision', 'prepared', 'where'],
    badge: 'status',
    empty: 'No two-phase commit is prepared and waiting for its outcome.',
    list: async () => ({ rows: (await read()).map(rowOf) }),
    async item(id) {
      const found = await find(id);
      return found && itemOf(found);
    },
    async report() {
      const all = await read();
      const late = all.filter(({ isInDoubt }) => isInDoubt);
      const text = `${counted(late.length, 'transaction')} in doubt`;
      return {
        figures: { prepared: all.length, 'in doubt': late.length },
        problems: late
          .slice(0, 1)
          .map(({ id, state }) => ({ text, detail: state, count: late.length, tone: 'bad', id })),
      };
    },
    actions: {
      finish: {
        right: 'transactions.finish',
        title: 'finish as decided',
        warning: 'Each is committed or rolled back, as its recorded decision says.',
        async run(id) {
          const { finishAsDecided } = await import('@quorate/atomic-commit/in-doubt');
          // Its manager may have finished it meanwhile.
          const found = await find(id);
          if (found !== undefined) await finishAsDecided(found.db, id, decisions);
        },
      },
    },
  });
}

function rowOf({ id, isInDoubt, decision, preparedAt, state }: Prepared): PanelRow {
  return {
    id,
    cells: {
      id,
      status: isInDoubt ? 'in doubt' : 'prepared',
      decision: decision ?? 'none found',
      prepared: preparedAt,
      where: state,
    },
    alert: isInDoubt,
    tone: isInDoubt ? 'bad' : 'busy',
    actions: decision === undefined ? [] : ['finish'],
  };
}

function itemOf(prepared: Prepared): PanelItem {
  const { isInDoubt, coordinator, decision, preparedAt, state } = prepared;
  const ending = decision === 'commit' ? 'committed' : 'rolled back';
  return {
    status: isInDoubt ? 'in doubt' : 'prepared',
    tone: isInDoubt ? 'bad' : 'busy',
    cause: state,
    advice: adviceOf(prepared),
    facts: { coordinator, decision: decision ?? 'none found', prepared: preparedAt },
    actions:
      decision === undefined
        ? []
        : [{ name: 'finish', warning: `This transaction is ${ending}, as was decided.` }],
  };
}

function adviceOf({ coordinator, decision }: Prepared): string {
  if (coordinator === undefined)
    return 'Another tool prepared it. It holds its locks until that tool ends it.';
  return decision === undefined
    ? `Start the transaction manager ${coordinator}, or run: quorate atomic resolve --name ${coordinator} --decisions URL`
    : `The decision is to ${decision}. Finish it here, or start the transaction manager ${coordinator}.`;
}
