import type { Config, MirrorStatus, Naming, Release, Schemas } from '@quorate/config-and-naming';
import { listPanel, type Panel, type PanelRow } from '@quorate/inspector';
import { audienceOf, hideSecret } from './panels/trials.js';

export { trialPanel, type TrialSources } from './panels/trials.js';

/**
 * A panel of the releases of a configuration, the newest first, with what each changed and which one this process has. It shows
 * neither secrets nor defaults, which may come from the environment. `roll back to` (right `config.rollback`) publishes the values
 * of a release again.
 */
export function configPanel(config: Pick<Config<Schemas>, 'status' | 'history' | 'rollback'>): Panel {
  return listPanel({
    name: 'Configuration',
    columns: ['version', 'changed', 'for', 'author', 'note', 'published'],
    empty: 'Nothing was published yet: every key has its default.',
    async list() {
      const releases = await config.history();
      const rows = releases.map(({ version, values, to, author, note, at }, index) => ({
        id: String(version),
        cells: {
          version,
          changed: changes(releases[index + 1]?.values ?? {}, values),
          for: to === undefined ? 'all' : audienceOf(to),
          author,
          note,
          published: new Date(at),
        },
        detail: JSON.stringify(values, hideSecret, 2),
      }));
      return { rows, summary: { 'version here': config.status.version, ...freshness(config.status) } };
    },
    actions: {
      'roll back to': {
        right: 'config.rollback',
        inRow: true,
        warning: 'Every instance gets the values and trials of this release again.',
        run: (id) => config.rollback(Number(id), { author: 'inspector' }),
      },
    },
  });
}

/** A panel of the instances of `services`, as this process knows them. A service without an instance is marked. */
export function registryPanel(naming: Pick<Naming, 'status' | 'lookup'>, services: readonly string[]): Panel {
  return listPanel({
    name: 'Registry',
    columns: ['service', 'id', 'address', 'zone', 'weight', 'state'],
    badge: 'state',
    list: () => ({
      rows: services.flatMap((service): PanelRow[] => {
        const rows = naming.lookup(service).map((instance) => ({
          id: `${service}/${instance.id}`,
          cells: { ...instance, service, state: instance.confirmed ? 'alive' : 'expired, may be alive' },
          detail: JSON.stringify(instance, null, 2),
          alert: !instance.confirmed,
          tone: instance.confirmed ? ('good' as const) : ('warning' as const),
        }));
        return rows.length > 0
          ? rows
          : [{ id: service, cells: { service, state: 'no instance' }, alert: true }];
      }),
      summary: freshness(naming.status),
    }),
  });
}

function changes(before: Release['values'], after: Release['values']): string {
  return Object.keys({ ...before, ...after })
    .filter((key) => JSON.stringify(before[key]) !== JSON.stringify(after[key]))
    .map((key) => `${key} = ${key in after ? JSON.stringify(after[key], hideSecret) : 'its default'}`)
    .join(', ');
}

function freshness({ source, staleMs }: MirrorStatus): Record<string, string | number> {
  return { source, 'last confirmed, s ago': Math.round(staleMs / 1_000) };
}
