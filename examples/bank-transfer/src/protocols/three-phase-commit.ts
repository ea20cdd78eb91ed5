import { join } from 'node:path';
import { threePhaseDecisions } from '@quorate/atomic-commit/three-phase';
import { createFileLog } from '@quorate/durable-log/file';
import type { Bank } from '../bank.ts';
import { connect, type Place } from '../place.ts';
import type { Transfers } from '../protocol.ts';
import { atomicTransfers } from './two-phase-commit.ts';

/** The same transactions, but the processes agree on the outcome among themselves, without a table for decisions. */
export async function threePhaseCommit(bank: Bank, place: Place): Promise<Transfers> {
  const transport = await connect(place);
  const storage = createFileLog({ directory: join(place.directory, place.self) });
  const decisions = threePhaseDecisions({
    transport,
    members: Object.keys(place.peers),
    storage,
    timeoutMs: 5000,
  });
  const transfers = atomicTransfers(bank, decisions);
  return {
    ...transfers,
    async close() {
      await transfers.close();
      decisions.close();
      await transport.close();
      await storage.close();
    },
  };
}
