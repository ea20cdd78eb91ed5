// A table of what each service knows at this moment.
import type { Service } from '../src/service.ts';

const HEADS = ['service', 'version', 'limit', 'greeting (strong)', 'notice (weak)', 'finds', 'last heard'];

/** One row for each member. A question mark follows an instance that is in doubt. */
export function dashboard(members: readonly string[], services: ReadonlyMap<string, Service>): string {
  return [HEADS, ...members.map((id) => [id, ...cellsOf(services.get(id))])]
    .map(
      (row) =>
        `        ${row
          .map((cell, at) => cell.padEnd((HEADS[at]?.length ?? 0) + 4))
          .join('')
          .trimEnd()}\n`,
    )
    .join('');
}

function cellsOf(service: Service | undefined): readonly string[] {
  if (service === undefined) return ['down'];
  const { config, notices, naming } = service;
  const { version, source, staleMs } = config.status;
  const found = naming.lookup('greeter').map(({ id, confirmed }) => (confirmed ? id : `${id}?`));
  return [
    String(version),
    String(config.get('limit')),
    config.get('greeting'),
    notices.get('notice'),
    found.sort().join(' '),
    `${(staleMs / 1_000).toFixed(0)} s ago${source === 'copy' ? ' (copy)' : ''}`,
  ];
}
