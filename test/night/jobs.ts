/**
 * The jobs of a release and of the night, in lanes for two cores. The night runs the jobs of a release too, so that they keep passing.
 *
 * - Each soak has a lane of its own, because it keeps a steady rate for a fixed time. Together they can take more than one core.
 * - The lane `installs` runs beside them, because its jobs only get slower on a busy machine.
 * - The lane `servers` has the jobs that run in real time and miss deadlines on a busy machine. They come afterwards, and take turns.
 * - The lane `virtual` has the jobs that run in virtual time. Each uses one core, so they begin when the soaks have ended.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { LAST_RELEASE } from '../../scripts/releases.ts';
import { NEWEST_JOBS, SHORT_NEWEST_JOB } from './newest.js';
import type { FixedJob, Job, SeededJob } from './runner.js';

const SOAKED = ['postgres', 'mysql', 'mongodb'];
const LONGEST_SOAK_MINUTES = 60;
/** The scenarios of consensus are the dearest, so CI runs few of their seeds. */
const WITH_CONSENSUS = ['raft-core', 'paxos-core', 'zab-core', 'distributed-lock', 'replication-adapters'];
/** More than any test usually takes. */
const SEEDS_PER_MULTIPLE = 100_000;
const DAYS_OF_A_WEEK = 7;
const packages = join(import.meta.dirname, '../../packages');

/** The jobs of `npm run test:night -- --release`. Each has an entry in the matrix of .github/workflows/release.yml. */
export const RELEASE_JOBS: readonly FixedJob[] = [
  ...jobsOf('installs', {
    // Next.js and a bundled function from the tarball, the manual's commands, and the ORMs' migration tools.
    'installs/stacks': 'npm run check -- installs nextjs bundled-function manual-commands migration-tools',
    // A rehearsal of the release, which also prints the installed sizes.
    'installs/registry': 'npm run check -- installs registry names',
    'installs/consumers': 'npm run check -- installs consumers peers',
  }),
  ...jobsOf('servers', {
    'installs/examples': 'npm run check -- installs examples',
    'installs/versions': 'npm run check -- installs readme versions orms',
    'installs/frameworks': 'npm run check -- installs frameworks',
    procedures: 'TEST_TIER=night npm test -- --maxWorkers=2 test/procedures/',
    // Today's code opens the data of every release, and the last release opens what today's code writes.
    'upgrade/stored-data': `npm test -- test/integration/releases.test.ts && npm run generate -- release-data reverse ${LAST_RELEASE}`,
    // The drills of upgrades and shutdowns, and those of a group of replicas, all beside the last release.
    'upgrade/rolling':
      'npm run chaos -- --faults upgrade,deployment --minutes 0.3 --seed 1 && npm run chaos -- --replicas --mixed --seed 9',
    'upgrade/programs': 'npm run check -- behaviour snippets examples',
    // This includes the drill of Kafka's clients.
    'kafka/tests': 'npm run check -- kafka',
    // Replica sets and shards, with elections and fail points.
    'mongodb/clusters': 'TEST_TIER=night npm test -- --maxWorkers=1 packages/mongodb/test/clusters/',
    'newest/short': SHORT_NEWEST_JOB,
  }),
  { name: 'planted-faults', lane: 'virtual', command: 'npm run check -- planted-faults' },
];

/** Jobs of a release that are too long for every night. */
const LONG_RELEASE_JOBS = ['installs/versions', 'installs/frameworks', 'upgrade/stored-data'];

const EVERY_NIGHT = jobsOf('servers', {
  // Every broker, backend, protocol and mode, of which the slow tier runs two or three each.
  examples: 'TEST_TIER=night npm test -- --maxWorkers=2 examples/',
  // The number of distinct statements must not grow with the load.
  'statement-texts': 'npm test -- test/integration/statement-texts.test.ts',
  // With `nginx` on the path, this also restarts the service behind it.
  'inspector-outages':
    'TEST_TIER=night npm test -- packages/quorate/test/integration/inspector-outages.test.ts',
  // Copies of MySQL through crashes, failovers and a transaction of a million rows.
  'mysql-outages':
    'TEST_TIER=night npm test -- packages/table-sync/test/integration/mysql-source-outages.test.ts',
  // Every way to copy tables between every pair of servers.
  copies:
    'npm test -- packages/table-sync/test/integration/copies-values.test.ts packages/table-sync/test/integration/copy-keys.test.ts',
  // The matrix with its slow rows, refused accounts on brokers and etcd, and a table of the times.
  silence: 'TEST_TIER=night npm test -- test/integration/silence.test.ts test/simulation/stuck.test.ts',
});

/** The long jobs. They are dealt out to the days of the week in this order, so each runs once a week. */
export const ROTATING_JOBS: readonly FixedJob[] = [
  ...jobsOf('servers', {
    ...NEWEST_JOBS,
    'replicas/primary': 'npm run chaos -- --replicas --mode primary --seed 1',
    'replicas/quorum': 'npm run chaos -- --replicas --mode quorum --seed 2',
    'replicas/multi-primary': 'npm run chaos -- --replicas --mode multi-primary --seed 3',
    'replicas/causal': 'npm run chaos -- --replicas --mode causal --seed 4',
    'replicas/consensus': 'npm run chaos -- --replicas --mode consensus --seed 5',
    'replicas/postgres': 'npm run chaos -- --replicas --store postgres --seed 6',
    'replicas/mysql': 'npm run chaos -- --replicas --store mysql --seed 7',
    'replicas/redis': 'npm run chaos -- --replicas --store redis --seed 8',
    maintenance: 'TEST_TIER=night npm test -- test/integration/maintenance.test.ts',
    'other-runtimes': 'npm run check -- other-runtimes',
    'behaviour/drills': 'npm run check -- behaviour drills',
  }),
  ...RELEASE_JOBS.filter(({ name }) => LONG_RELEASE_JOBS.includes(name)),
];

const SOAKS = SOAKED.map((database) => `soak/${database}`);
export const LANES_AFTER = { servers: [...SOAKS, 'installs'], virtual: SOAKS };

/** The jobs of the night of a `weekday`, which is 0 for Sunday. Without one, all nightly jobs. */
export function nightlyJobs(budgetMinutes: number, weekday?: number): Job[] {
  const soakMinutes = Math.min(LONGEST_SOAK_MINUTES, budgetMinutes / 3);
  return [
    ...SOAKED.map((database): FixedJob => ({
      name: `soak/${database}`,
      lane: `soak/${database}`,
      command: `npm run soak -- --database ${database} --minutes ${soakMinutes}`,
    })),

    ...RELEASE_JOBS.filter((job) => !ROTATING_JOBS.includes(job)),
    ...EVERY_NIGHT,
    ...ROTATING_JOBS.filter((_, at) => weekday === undefined || at % DAYS_OF_A_WEEK === weekday),
    {
      name: 'mongodb/sagas',
      lane: 'servers',
      round: (seed, runs) =>
        `npm run fuzz -- sagas --database mongodb --lanes 4 --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) seeds from/m.exec(output)?.[1]),
    },
    {
      name: 'deadlocks',
      lane: 'servers',
      round: (seed, runs) => `npm run fuzz -- deadlocks --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) seeds from/m.exec(output)?.[1]),
    },
    {
      name: 'mysql-copies',
      lane: 'servers',
      round: (seed, runs) => `npm run fuzz -- mysql-copies --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) seeds from/m.exec(output)?.[1]),
    },
    {
      name: 'kafka/chaos',
      lane: 'servers',
      round: (seed, runs) => `npm run chaos -- --services --broker kafka --seed ${seed} --runs ${runs}`,
      ran: (output) => output.match(/^seed \d+ on kafka passed$/gm)?.length ?? 0,
    },

    {
      // fast-check takes one seed for all cases of a property.
      name: 'properties',
      lane: 'virtual',
      weight: 2,
      largestRound: 1,
      round: (seed) => `SEED=${seed} npm test -- --maxWorkers=1 --project unit`,
      ran: ifTestsPassed,
    },
    ...readdirSync(packages).filter(hasSeededSimulations).map(simulationsOf),
    {
      name: 'topics',
      lane: 'virtual',
      round: (seed, runs) => `npm run fuzz -- topics --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) runs from seed/m.exec(output)?.[1]),
    },
    {
      name: 'tasks',
      lane: 'virtual',
      round: (seed, runs) =>
        `npm run fuzz -- tasks --only races --database postgres --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) seeds from/m.exec(output)?.[1]),
    },
    {
      name: 'drains',
      lane: 'servers',
      round: (seed, runs) => `npm run fuzz -- drains --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) seeds from/m.exec(output)?.[1]),
    },
    {
      name: 'calls',
      lane: 'virtual',
      round: (seed, runs) => `npm run fuzz -- calls --seed ${seed} --runs ${runs}`,
      ran: (output) => Number(/^(\d+) seeds from/m.exec(output)?.[1]),
    },
  ];
}

function jobsOf(lane: string, commands: Readonly<Record<string, string>>): FixedJob[] {
  return Object.entries(commands).map(([name, command]) => ({ name, lane, command }));
}

/** Rounds are multiples of the usual seeds, since some tests demand that their seeds have met every kind of fault. */
function simulationsOf(name: string): SeededJob {
  return {
    name: `simulations/${name}`,
    lane: 'virtual',
    weight: WITH_CONSENSUS.includes(name) ? 4 : 1,
    seedsPerMultiple: SEEDS_PER_MULTIPLE,
    round: (seed, times) =>
      `SEED=${seed} SEEDS=${times}x npm run test:slow -- --maxWorkers=1 packages/${name}/test/simulation/`,
    ran: ifTestsPassed,
  };
}

function hasSeededSimulations(name: string): boolean {
  const folder = join(packages, name, 'test/simulation');
  const files = existsSync(folder) ? readdirSync(folder).filter((file) => file.endsWith('.ts')) : [];
  return files.some((file) => readFileSync(join(folder, file), 'utf8').includes('testSeeds('));
}

function ifTestsPassed(output: string, count: number): number {
  return /^[1-9]\d* passed, 0 failed/m.test(output) ? count : 0;
}
