// Procedures whose drill is a test outside this folder. Such a test must take the page's steps while work arrives.

interface Drill {
  readonly procedure: string;
  readonly file: string;
  /** The name of the test or scenario, as the file spells it. */
  readonly name: string;
}

export const ELSEWHERE: readonly Drill[] = [
  // Deployments and upgrades
  { procedure: 'docs/upgrading.md#every-upgrade', file: 'test/chaos/run.ts', name: 'async function upgrade' },
  { procedure: 'docs/quorate/shutdown.md', file: 'test/chaos/faults.ts', name: "case 'deployment'" },
  // Events and brokers
  {
    procedure: 'docs/brokers/kafka.md#moving-a-group-to-another-client',
    file: 'test/clusters/kafka-change-of-client.test.ts',
    name: 'a group moves from $from to $to',
  },
  // Tasks and sagas
  // Databases and restores
  // Locks
  // Secrets and configuration
  {
    procedure: 'docs/transport/gossip.md#change-the-secret',
    file: 'packages/transport/test/gossip.test.ts',
    name: 'the secret of a running cluster',
  },
  // Copies of tables
  // Clusters
  {
    procedure: 'docs/replication-adapters/members.md#change-the-members',
    file: 'test/chaos/replicas/faults.ts',
    name: 'async function changeOfMembers',
  },
  {
    procedure: 'docs/replication-adapters/history.md#restore-a-group',
    file: 'test/chaos/replicas/faults.ts',
    name: 'async function backupAndRestore',
  },
];
