/** The participants that a service serves, with one health for all. */
import type { ErrorReportOptions, Health, Runtime } from '@quorate/runtime';
import { worstHealth } from '@quorate/runtime/internal';
import type { Dialect, SqlDatabase } from '@quorate/sql';
import { serveParticipant } from '@quorate/tcc-saga';
import type { Quorate } from './contract.js';

interface Participants {
  readonly serve: Quorate['participant'];
  /** Undefined while there are none. */
  readonly health: () => Health | undefined;
}

export function participantsOn(
  db: SqlDatabase<Dialect>,
  shared: ErrorReportOptions & { readonly runtime: Runtime },
): Participants {
  // By name, because a route of Next.js makes its participant for each request.
  const byName = new Map<string, { health(): Health }>();
  return {
    serve(contract, options) {
      const served = serveParticipant(db, contract, { ...shared, ...options });
      byName.set(contract.name, served);
      return served;
    },
    health() {
      const [first, ...others] = [...byName.values()].map((one) => one.health());
      return first && worstHealth(first, ...others);
    },
  };
}
