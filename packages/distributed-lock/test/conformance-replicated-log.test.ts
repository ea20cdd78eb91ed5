// @tier slow
import { lockConformance } from '@quorate/distributed-lock/conformance';
import { replicatedLogCapabilities } from '@quorate/distributed-lock/replicated-log';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, it } from 'vitest';
import { logWorld } from './log-world.js';

let seed = 0;

for (const protocol of ['raft', 'paxos', 'zab'] as const) {
  lockConformance({
    name: `locks on ${protocol}, in virtual time`,
    capabilities: replicatedLogCapabilities,
    setup: () => logWorld(createVirtualRuntime({ seed: ++seed }), protocol),
    runner: { describe, it },
  });
}
