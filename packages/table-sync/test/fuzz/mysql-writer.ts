// The only writer of one group of tables. It records every state that it commits.
import { describeError, sleep, systemRuntime } from '@quorate/runtime';
import type { State } from './mysql-oracle.js';
import type { Plan } from './mysql-plan.js';
import {
  Dice,
  dump,
  type Flavour,
  type Group,
  pathOf,
  range,
  type Rows,
  sourceTableSql,
  type Table,
  tablesOf,
} from './mysql-schema.js';
import { errorNumber, openSession, type Session } from './mysql-session.js';
import { Statements } from './mysql-statements.js';

/** The run around a writer. */
export interface Stage {
  readonly plan: Plan;
  readonly flavour: Flavour;
  readonly url: string;
  /** Adds a line to the journal, and returns its time. */
  note(line: string): number;
  /** Takes a step when the copy has reached a statement that waits for one, or else soon. */
  inTurn(step: () => Promise<void>): Promise<void>;
  /** Resolves when the first load has ended. */
  loaded(): Promise<void>;
  /** Resolves when the copy shows this state. */
  arrival(state: State): Promise<void>;
  widenCopy(table: Table): Promise<void>;
  /** Makes a commit wait between the log and its visibility. */
  late(commit: () => Promise<void>): Promise<void>;
  rotateLog(): Promise<void>;
  /** Arranges a mishap for one of the copy's next statements. */
  disturb(): void;
  /** Stops the copy for some work, and perhaps purges the log before it starts again. */
  withoutCopy(work: () => Promise<void>, purges: boolean): Promise<void>;
}

/** A null in a key, a duplicate, a text that is too long, and foreign keys that refuse a write or cascade too deeply. */
const REFUSALS = [1048, 1062, 1406, 1451, 1452, 1761, 1762, 1296, 3008];
const [UNKNOWN_XID, ROLLED_BACK] = [1397, 1402];

export class Writer {
  readonly states: State[] = [];
  readonly #dice: Dice;
  readonly #statements: Statements;
  #rows: Rows = new Map();

  constructor(
    private readonly stage: Stage,
    readonly group: Group,
    private session: Session,
  ) {
    const { plan, flavour } = stage;
    const hasKeys = plan.rules.foreignKeys !== 'none';
    this.#dice = new Dice(plan.seed, 2 + plan.groups.indexOf(group));
    this.#statements = new Statements(this.#dice, group, flavour, {
      orphans: !hasKeys,
      spellings: !hasKeys || plan.copy !== 'postgres',
    });
  }

  async createTables(): Promise<void> {
    const { tables, version } = this.group;
    await this.session.query('set foreign_key_checks = 0');
    for (const table of tablesOf(this.group)) await this.#run(sourceTableSql(table, this.stage.flavour));
    await this.session.query('set foreign_key_checks = 1');
    if (version) await this.#run(`insert into ${pathOf(version)} values (1, 0)`);
    for (const [index, table] of [...tables, ...tables].entries())
      await this.#write(this.#statements.fill(this.#rows, table, index < tables.length ? 5 : 4));
    this.#record(0);
  }

  async play(): Promise<void> {
    const [{ stage }, dice] = [this, this.#dice];
    const { plan } = stage;
    for (const step of range(plan.steps)) {
      if (step === plan.earlySteps) await stage.loaded();
      // A branch that was prepared before the first load is a reason to read all tables again.
      const mayBranch = plan.hasXa && (plan.hasKills || step >= plan.earlySteps);
      if (step === 0 || (plan.rowImages.length > 1 && dice.chance(0.2))) await this.#chooseRowImage();
      if (dice.chance(0.03)) await stage.rotateLog();
      if (plan.hasKills && dice.chance(0.07)) stage.disturb();
      if (plan.hasKills && dice.chance(0.02))
        await stage.withoutCopy(() => this.#backlog(), dice.chance(0.5));
      await stage.inTurn(() => this.#step(mayBranch));
      if (step >= plan.earlySteps && dice.chance(0.04)) await stage.arrival(this.last);
    }
  }

  get last(): State {
    const last = this.states.at(-1);
    if (last === undefined) throw new Error('the writer has not created its tables');
    return last;
  }

  end(): Promise<void> {
    return this.session.end();
  }

  async #backlog(): Promise<void> {
    for (let left = 1 + this.#dice.below(4); left > 0; left--) await this.#step(false);
  }

  #step(mayBranch: boolean): Promise<void> {
    if (this.stage.plan.hasMigrations && this.#dice.chance(0.1)) return this.#migrate();
    return mayBranch && this.#dice.chance(0.3) ? this.#branch() : this.#transaction();
  }

  async #transaction(): Promise<void> {
    await this.#run('begin');
    await this.#work();
    await (this.#dice.chance(0.05) ? this.#rollBack('rollback') : this.#commit('commit'));
  }

  /** An XA transaction. Its few ids are used again and again. */
  async #branch(): Promise<void> {
    const [{ stage }, dice] = [this, this.#dice];
    const xid = `'${this.group.name}'${dice.pick(['', `, 'b', 7`, `, x'00ff'`])}`;
    await this.#run(`xa start ${xid}`);
    await this.#work();
    await this.#run(`xa end ${xid}`);
    if (dice.chance(0.2)) return this.#commit(`xa commit ${xid} one phase`);
    if (dice.chance(0.05)) return this.#rollBack(`xa rollback ${xid}`);
    await this.#run(`xa prepare ${xid}`);
    if (dice.chance(0.1)) await stage.rotateLog();
    if (dice.chance(0.15)) await this.#reconnect();
    if (stage.plan.hasKills && dice.chance(0.2)) {
      await stage.inTurn(() => Promise.resolve());
      await stage.withoutCopy(() => Promise.resolve(), dice.chance(0.3));
    }
    const end = () =>
      dice.chance(0.25) ? this.#rollBack(`xa rollback ${xid}`) : this.#commit(`xa commit ${xid}`);
    await (dice.chance(0.6) ? stage.inTurn(end) : end());
  }

  async #work(): Promise<void> {
    const [{ version }, dice] = [this.group, this.#dice];
    if (version) await this.#run(`update ${pathOf(version)} set v = v + 1`);
    for (let left = dice.pick([1, 1, 1, 2, 3, 5]); left > 0; left--) {
      const isUndone = dice.chance(0.08);
      if (isUndone || dice.chance(0.05)) await this.#run('savepoint s');
      await this.#write(this.#statements.write(this.#rows));
      if (isUndone) await this.#write(['rollback to savepoint s']);
    }
  }

  async #migrate(): Promise<void> {
    const { statements, widens } = this.#statements.migration();
    if (widens?.isFollowed) await this.stage.widenCopy(widens);
    for (const statement of statements) {
      const sentAt = await this.#run(statement);
      if (statement.startsWith('set ')) continue;
      await this.#read();
      this.#record(sentAt);
    }
  }

  async #commit(statement: string): Promise<void> {
    const commit = async () => this.#record(await this.#finish(statement));
    await (this.stage.plan.hasLateCommits && this.#dice.chance(0.12) ? this.stage.late(commit) : commit());
  }

  async #rollBack(statement: string): Promise<void> {
    await this.#finish(statement);
    this.#rows = this.last.rows;
  }

  /** Other sessions know a prepared branch once its own session has ended. MariaDB then rolls back one that changed nothing. */
  async #finish(statement: string): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.#run(statement);
      } catch (error) {
        const number = errorNumber((error as Error).cause);
        if (number === ROLLED_BACK) return this.stage.note(`${this.group.name} had an empty branch`);
        if (number !== UNKNOWN_XID || attempt === 500) throw error;
        await sleep(systemRuntime, 10);
      }
    }
  }

  async #reconnect(): Promise<void> {
    this.stage.note(`${this.group.name} connects again`);
    await this.session.end();
    this.session = await openSession(this.stage.url);
    await this.#chooseRowImage();
  }

  async #chooseRowImage(): Promise<void> {
    await this.#run(`set binlog_row_image = ${this.#dice.pick(this.stage.plan.rowImages)}`);
  }

  async #write(statements: readonly string[]): Promise<void> {
    for (const statement of statements)
      await this.#run(statement).catch((error: unknown) => {
        const number = errorNumber((error as Error).cause);
        if (!REFUSALS.includes(number)) throw error;
        this.stage.note(`${this.group.name} was refused with error ${number}`);
      });
    await this.#read();
  }

  async #read(): Promise<void> {
    this.#rows = await dump(this.session.query, 'mysql', tablesOf(this.group), this.#statements.extended);
  }

  #record(sentAt: number): void {
    const answeredAt = this.stage.note(`${this.group.name} has the state of ${sentAt}`);
    this.states.push({ sentAt, answeredAt, rows: this.#rows, extended: new Set(this.#statements.extended) });
  }

  /** Resolves with the time at which it was sent. */
  async #run(statement: string): Promise<number> {
    const sentAt = this.stage.note(`${this.group.name}: ${statement}`);
    await this.session.query(statement).catch((cause: unknown) => {
      throw new Error(`the source refused the statement of ${sentAt}: ${describeError(cause)}`, { cause });
    });
    return sentAt;
  }
}
