/**
 * Sorts the test files into vitest's projects and into two tiers. The quick tier (`npm test`) has every file that is not named
 * here, and the slow tier (`npm run test:slow`) has the rest. A simulation that takes its seeds from `testSeeds` is in both: with a
 * few seeds in the quick tier, and with all in the slow one.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';

export type Project = 'unit' | 'simulation' | 'integration' | 'silence';

const SLOW: readonly RegExp[] = [
  // Whole programs: the examples, but for one run of the demo, and the manual's snippets, and the data of all releases.
  /^examples\/.*\/integration\/(?!demo-run\.)/,
  /^test\/integration\/(between-services|snippets|saga-stores|tutorial|three-processes|silence|chaos|bench|portable|schemas|schema-option|lint|releases|types)\./,
  /^packages\/(testing|nestjs|simulator)\/test\/integration\//,
  /^test\/integration\/(changed-files|soak|statement-texts)\./,
  /\/integration\/(browser|system)\./,
  // Kills, outages and clusters.
  /\/integration\/.*(crash|kill|chaos|faults|outage|bad-days|silent|cuts|switch-over|cluster|sentinel|topologies|galera)/,
  // Further clients and servers, beside the run of a conformance kit on each backend.
  /\/integration\/(client-settings|loaded-twice|drain|redis-clients|rabbitmq|rabbitmq-limits|nats|mqtt-servers|kafka-retention|s3|sqs|sqs-conformance|redis-target|tcp-members)\./,
  // Large amounts of data, and waits in real time.
  /\/integration\/(.*costs|.*backlog|relay-fairness|relay-topics|queue-start|migrate-limits|open-transactions?|cron|follower|key-locks|own-listener|published-messages|relay-drain|relay-failures|scarce-connections)\./,
  /\/integration\/sync-(schemas|unlogged-changes|steps|histories|reloads|loads|repairs)\./,
  /\/topic-options\./,
  /\/integration\/(resting|standbys|pg-pools)\./,
  /^packages\/tcc-saga\/test\/integration\/(decisions|state)\./,
  // MongoDB, which comes from conda-forge.
  /^packages\/mongodb\/test\/integration\//,
  /\/integration\/mongodb[.-]/,
  // The kits of the stores on three dialects.
  /^packages\/outbox\/test\/integration\/stores\./,
  // Minutes of virtual time for each part.
  /^test\/simulation\/stuck\./,
  // The backup fuzzer.
  /^packages\/replication-adapters\/test\/simulation\/backup\./,
  /\/integration\/(fail-over|ways-out|refusals|recover|handler-starts|relay-isolation|key-gaps)\./,
  // Commands, the inspector, and what follows PostgreSQL's log.
  /\/integration\/(cli|group-commands|inspect|inspector|inspector-databases|orms-on-a-branch|prisma-settings)\./,
  /\/integration\/(pg-changes|follow-postgres|database-target|sync-values)\./,
  // Web frameworks, and idempotency keys on database servers.
  /^packages\/http\/test\/integration\//,
  // Searches for faults that were planted to test the checkers.
  /\/simulation\/(planted-bugs|register|simulate)\./,
];

/** Tests on replica sets and shards of MongoDB are in neither tier: only `npm run test:mongodb` runs them. */
const CLUSTERS = 'packages/mongodb/test/clusters/';
/** Nor are those on Kafka itself: `npm run test:kafka`. */
const KAFKA = 'test/clusters/kafka-';

const FEW_SEEDS = '2';
const root = join(import.meta.dirname, '..');
/** Unset, all tests run with all their seeds. */
const tier = process.env['TEST_TIER'];

/** The environment of the simulations. */
export const SIMULATION_ENV =
  tier === 'quick' && process.env['SEEDS'] === undefined ? { SEEDS: FEW_SEEDS } : {};

/** The files of a project in the chosen tier, from the root. */
export function filesOf(project: Project): string[] {
  return testFiles().filter((file) => projectOf(file) === project && isInTier(file));
}

function testFiles(): string[] {
  const workspaces = ['packages', 'examples'].flatMap((kind) =>
    readdirSync(join(root, kind)).map((name) => `${kind}/${name}/test`),
  );
  return ['test', ...workspaces]
    .filter((folder) => existsSync(join(root, folder)))
    .flatMap((folder) =>
      readdirSync(join(root, folder), { recursive: true, encoding: 'utf8' }).map(
        (name) => `${folder}/${name.replaceAll(sep, '/')}`,
      ),
    )
    .filter((file) => file.endsWith('.test.ts') && !file.includes('/node_modules/'));
}

function projectOf(file: string): Project {
  if (file === 'test/integration/silence.test.ts') return 'silence';
  if (file.includes('test/integration/')) return 'integration';
  if (file.includes(CLUSTERS) || file.includes(KAFKA)) return 'integration';
  return file.includes('test/simulation/') ? 'simulation' : 'unit';
}

function isInTier(file: string): boolean {
  if (file.includes(CLUSTERS)) return process.env['npm_lifecycle_event'] === 'test:mongodb';
  if (file.includes(KAFKA)) return process.env['npm_lifecycle_event'] === 'test:kafka';
  const isSlow = SLOW.some((pattern) => pattern.test(file));
  if (tier === 'quick') return !isSlow;
  if (tier !== 'slow' || isSlow) return true;
  return projectOf(file) === 'simulation' && takesSeeds(join(root, file));
}

/** Whether this file, or one beside it that it imports, takes its number of seeds from the environment. */
function takesSeeds(path: string): boolean {
  const text = readFileSync(path, 'utf8');
  const imported = [...text.matchAll(/from '(\.\/[^']+)\.js'/g)].map(([, name]) =>
    join(path, '..', `${name ?? ''}.ts`),
  );
  return /\b(testSeeds|SEEDS)\b/.test(text) || imported.some(takesSeeds);
}
