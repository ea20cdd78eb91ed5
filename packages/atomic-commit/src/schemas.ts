import type { MigrationSet } from '@quorate/sql';
import { sql } from './sql.gen.js';

/** The table `tx_decision` of {@link sqlDecisions}: `migrate(db, decisionSchema)`. */
export const decisionSchema: MigrationSet = {
  name: 'quorate_atomic_commit',
  migrations: [
    {
      id: 1,
      name: 'tx_decision',
      sql: { postgres: sql['decision-1.postgres'], mysql: sql['decision-1.mysql'] },
    },
  ],
};

/** The tables `tx_log_position` and `tx_log_history` of a database that follows an ordered log: `migrate(db, followerSchema)`. */
export const followerSchema: MigrationSet = {
  name: 'quorate_log_follower',
  migrations: [
    {
      id: 1,
      name: 'tx_log_position',
      sql: { postgres: sql['follower-1.postgres'], mysql: sql['follower-1.mysql'] },
    },
    {
      id: 2,
      name: 'tx_log_history',
      sql: { postgres: sql['follower-2.postgres'], mysql: sql['follower-2.mysql'] },
    },
  ],
};
