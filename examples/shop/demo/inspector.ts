// The shop's inspector. It runs in the demo's process, so that it outlives the services that its buttons kill.
import { type Backend, openConfig, openNaming } from '@quorate/config-and-naming';
import type { Locks } from '@quorate/distributed-lock';
import { createInspector, eventFeed, listPanel, type Panel, type PanelAction } from '@quorate/inspector';
import { configPanel, registryPanel, trialPanel } from '@quorate/inspector/config';
import { consumerPanel } from '@quorate/inspector/consumers';
import { lockPanel } from '@quorate/inspector/locks';
import { membersPanel } from '@quorate/inspector/members';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { memoryBroker } from '@quorate/outbox-and-event-sync';
import { choiceOption, randomId, systemRuntime } from '@quorate/runtime';
import type { SqlDatabase } from '@quorate/sql';
import { type ServiceName, SERVICES } from '../src/lib/names.ts';
import { backlogOf } from '../src/lib/servers.ts';
import { SETTINGS, STATUS_LOCK } from '../src/lib/status-page.ts';
import { sql } from './sql.ts';
import { startDelivery } from './delivery.ts';
import { eachService } from './databases.ts';
import { FAULT_MS, type ShopProcesses } from './processes.ts';
import { type Progress, seconds } from './progress.ts';

interface Shown {
  readonly shop: ShopProcesses;
  /** The order service's database, which has the tables of the office too. */
  readonly db: SqlDatabase;
  readonly backend: Backend;
  readonly hasBroker: boolean;
  readonly progress: Progress;
}

/** Opens the page on a free port. The address has the token, which is new in each run. */
export async function openInspector(shown: Shown): Promise<AsyncDisposable & { readonly address: string }> {
  const { shop, db, backend, hasBroker } = shown;
  // There is no copy to fall back on, so a slow machine is waited for.
  const following = { backend, startTimeoutMs: 120_000 };
  const config = await openConfig({ ...following, ...SETTINGS });
  const naming = await openNaming(following);
  for (const banner of ['Welcome!', 'Kettles are back!'])
    await config.publish({ banner }, { author: 'demo' });
  await config.publish(
    { banner: 'Free delivery today' },
    { author: 'demo', to: { labels: { zone: 'canary' } } },
  );
  const coordinator = await startDelivery(db);
  const locks: Pick<Locks, 'inspect'> = {
    inspect: (key) => Promise.any(SERVICES.map((name) => shop.ask(name, 'lock', key))),
  };
  const token = randomId(systemRuntime);
  const inspector = createInspector({
    token,
    enabled: true,
    sampleMs: 5_000,
    rights: [
      'storm',
      'sagas.retry',
      'sagas.skip',
      'outbox.retry',
      'config.rollback',
      'config.trials',
      ...(hasBroker ? ['consumers.retry'] : []),
    ],
    panels: [
      stormPanel(shown),
      sagaPanel(coordinator),
      outboxPanel(db),
      fencedPanel(db),
      membersPanel(eachService((name) => () => shop.ask(name, 'member', undefined))),
      lockPanel(locks, { keys: [STATUS_LOCK] }),
      ...(hasBroker ? [remoteConsumerPanel(shop)] : []),
      configPanel(config),
      trialPanel({ [config.namespace]: config }),
      registryPanel(naming, SERVICES),
      eventFeed(),
    ],
  });
  return {
    address: `${String(await inspector.listen(0))}?token=${token}`,
    async [Symbol.asyncDispose]() {
      await Promise.all([inspector.close(), config.close(), naming.close(), coordinator.close()]);
    },
  };
}

async function readWrites(db: SqlDatabase) {
  return (
    await db.query<{ writer: string; fence: string; outcome: 'accepted' | 'refused' }>(sql('office-writes'))
  ).rows;
}

function stormPanel({ shop, db, progress }: Shown): Panel {
  const button = (run: (service: ServiceName) => Promise<void>): PanelAction => ({
    right: 'storm',
    inRow: true,
    run: (id) => run(choiceOption('service', id, SERVICES)),
  });
  return {
    name: 'Storm',
    description: `Kill a service, or freeze it or cut it off from the others for ${seconds(FAULT_MS)}. Freeze the one that writes the status page: another takes its lock, and the fenced table refuses its late write.`,
    columns: ['service', 'state', 'pid', 'kills', 'status page', 'late write'],
    badge: 'state',
    charts: ['confirmed', 'under way'],
    refreshMs: 500,
    async read() {
      const writes = await readWrites(db);
      const latest = writes.find(({ outcome }) => outcome === 'accepted');
      const rows = SERVICES.map((service) => {
        const { up, pid, kills } = progress.services[service];
        const state = up ? (shop.faultOf(service) ?? 'up') : 'down';
        const refused = writes.find(({ writer, outcome }) => writer === service && outcome === 'refused');
        const cells = {
          service,
          state,
          pid,
          kills,
          'status page': latest?.writer === service ? `writes with fence ${latest.fence}` : '',
          'late write': refused && `refused: fence ${refused.fence} is stale`,
        };
        return {
          id: service,
          cells,
          detail: shop.logOf(service),
          alert: state !== 'up',
          tone: state === 'up' ? 'good' : 'bad',
        } as const;
      });
      const { placed, confirmed, cancelled } = progress;
      return { rows, summary: { confirmed, cancelled, 'under way': placed - confirmed - cancelled } };
    },
    actions: {
      kill: button((service) => shop.restart(service, 2_000)),
      freeze: button((service) => shop.disturb(service, 'freeze')),
      cut: button((service) => shop.disturb(service, 'cut')),
    },
  };
}

function fencedPanel(db: SqlDatabase): Panel {
  return listPanel({
    name: 'Fenced table',
    description:
      'Writes to the status page. PostgreSQL refuses those whose fence is lower than one that it has seen.',
    columns: ['writer', 'fence', 'outcome', 'writes', 'last', 'text'],
    badge: 'outcome',
    // A refused write is the fence at work, and needs nobody.
    report: () => undefined,
    list: async () => ({
      rows: (await readWrites(db)).map((cells) => ({
        id: `${cells.fence} ${cells.outcome}`,
        cells,
        alert: cells.outcome === 'refused',
      })),
    }),
  });
}

/** The columns of any consumer panel, with the rows of the one in the notification service. */
function remoteConsumerPanel(shop: ShopProcesses): Panel {
  const find: Panel['find'] = async (text, request) =>
    (await shop.ask('notification', 'consumers', { ...request, text })) ?? { rows: [] };
  return {
    ...consumerPanel(memoryBroker(), { backlog: backlogOf }),
    refreshMs: 1_000,
    find,
    read: (request) => find('', request),
    actions: { retry: { right: 'consumers.retry', run: (id) => shop.ask('notification', 'retry', id) } },
  };
}
