// Three replicas in processes of their own, with the clients and the oracle of the chaos test.
import { expect, onTestFinished } from 'vitest';
import { audit } from '../../chaos/replicas/audit.js';
import { Changes } from '../../chaos/replicas/changes.js';
import { Clients, type World } from '../../chaos/replicas/clients.js';
import { Group } from '../../chaos/replicas/group.js';
import { Ledger } from '../../chaos/replicas/ledger.js';
import type { Mode } from '../../chaos/replicas/node/protocol.js';
import { Report } from '../../chaos/replicas/report.js';

/** Takes `steps` while clients write, delete and scan, and then audits every copy. A node starts with the program that `programOf` names then. */
export async function drillGroup(
  mode: Mode,
  programOf: () => string,
  steps: (world: World) => Promise<void>,
) {
  const report = new Report(undefined);
  const group = new Group({
    mode,
    store: 'sqlite',
    url: '',
    report,
    oldProgram: undefined,
    get program() {
      return programOf();
    },
  });
  onTestFinished(() => group[Symbol.asyncDispose]());
  const parts = { mode, group, report, ledger: new Ledger(), changes: new Changes(1) };
  const world = { ...parts, clients: new Clients(parts) };
  try {
    await group.found([await group.provide(), await group.provide(), await group.provide()]);
    await audit(world);
    await world.clients.during(() => steps(world));
    await audit(world);
  } finally {
    expect(report.result().findings).toEqual([]);
  }
}
