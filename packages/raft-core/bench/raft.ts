// Measures the cost of raft: `npm run bench -w @quorate/raft-core` measures the core and its growth, and `bench:durable-puts`
// three processes. Choose parts with `-- --only core,durable,growth`, and measure longer with `--rounds 9` and `--ms 1000`.
import { parseArgs } from 'node:util';
import { benchCore } from './core.js';
import { benchDurable } from './durable.js';
import { benchGrowth } from './growth.js';

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: 'core,growth' },
    rounds: { type: 'string', default: '5' },
    ms: { type: 'string', default: '500' },
    clients: { type: 'string', default: '1,64' },
    profile: { type: 'string' },
  },
});
const parts = new Set(values.only.split(','));
const rounds = Number(values.rounds);
const forMs = Number(values.ms);
const counts = values.clients.split(',').map(Number);

if (parts.has('core')) await benchCore(rounds, forMs);
if (parts.has('durable')) await benchDurable({ rounds, forMs: 4 * forMs, counts, profile: values.profile });
if (parts.has('growth')) await benchGrowth();
