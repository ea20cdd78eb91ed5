/** The participants that a service serves, with one health for all. */
import type { ErrorReportOptions, Health, Runtime } from '@quorate/runtime';
import { worstHealth } from '@quorate/runtime/internal';
import {
  type ParticipantContract,
  type ServedParticipant,
  type ServeOptions,
  serveParticipant,
} from '@quorate/tcc-saga';
import type { AnyDatabase } from './any-database.js';
import type { Quorate } from './contract.js';

interface Participants {
  readonly serve: Quorate['participant'];
  /** Undefined while there are none. */
  readonly health: () => Health | undefined;
}

/** The overloads of `serveParticipant` only choose the types of transactions for users. */
const serveOn = serveParticipant as <Sent, Input, Result, Output>(
  db: AnyDatabase,
  contract: ParticipantContract<Sent, Input, Result, Output>,
  options: ServeOptions<Input, Result, Output>,
) => ServedParticipant<Sent, Output>;

export function participantsOn(
  db: AnyDatabase,
  shared: ErrorReportOptions & { readonly runtime: Runtime },
): Participants {
  // By name, because a route of Next.js makes its participant for each request.
  const byName = new Map<string, { health(): Health }>();
  return {
    serve(contract, options) {
      const served = serveOn(db, contract, { ...shared, ...options });
      byName.set(contract.name, served);
      return served;
    },
    health() {
      const [first, ...others] = [...byName.values()].map((one) => one.health());
      return first && worstHealth(first, ...others);
    },
  };
}
