// The driver holds each statement back for 30 s while it looks for a server, so our deadlines pass before its error names the cause.
import { DeadlineError, describeError } from '@quorate/runtime';
import { addAdvice } from '@quorate/runtime/internal';
import type { MongoClient, TopologyDescription } from 'mongodb';

/** Adds to a missed deadline that the client knows no primary, and why. */
export function explainDeadline(reason: unknown, client: MongoClient): void {
  if (!(reason instanceof DeadlineError)) return;
  const { topology } = client as { topology?: { readonly description?: TopologyDescription } };
  const servers = [...(topology?.description?.servers.values() ?? [])];
  if (servers.length === 0 || servers.some(({ isWritable }) => isWritable)) return;
  const failure = servers.find(({ error }) => error)?.error;
  addAdvice(reason, `the client finds no primary of MongoDB${failure ? `: ${describeError(failure)}` : ''}`);
}
