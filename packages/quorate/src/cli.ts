import { type CliOutput, runCli, usageError } from '@quorate/runtime/internal/cli';
import { provideMongo } from '@quorate/sql/internal/open-database';

/** Options of {@link main}. */
export interface ProgramOptions {
  /** The path of the program, which `simulate` also starts in worker processes. */
  readonly program: string;
  /** What `--version` prints. */
  readonly version: string;
  /** @defaultValue the console, which `replay` and `simulate` always use */
  readonly output?: CliOutput;
}

interface Command {
  readonly summary: string;
  /** Loads only what it needs. */
  run(args: readonly string[], output: CliOutput, program: string): Promise<number>;
}

const COMMANDS: Readonly<Record<string, Command>> = {
  migrate: {
    summary: 'Makes or upgrades the tables, or prints their SQL and grants for a tool of your own.',
    async run(args, output) {
      const { migrateCommand } = await import('./commands/migrate.js');
      return runCli('quorate', { migrate: migrateCommand }, ['migrate', ...args], output);
    },
  },
  doctor: {
    summary: 'Checks servers against what each part needs, and says how to fix them.',
    run: async (args, output) => (await import('./commands/doctor.js')).doctor(args, output),
  },
  inspect: {
    summary: 'Opens the inspector on this machine, from the tables of a database.',
    run: async (args, output) => (await import('./commands/inspect.js')).inspect(args, output),
  },
  queues: {
    summary: 'Shows what is waiting in each topic, task, saga and schedule, and why.',
    run: async (args, output) => (await import('./commands/queues.js')).queues(args, output),
  },
  outbox: {
    summary: 'Shows, retries, removes and replays events.',
    run: async (args, output) =>
      (await import('@quorate/outbox-and-event-sync/cli')).main(args, as('outbox', output)),
  },
  job: {
    summary: 'Shows, runs, pauses and resumes scheduled jobs.',
    run: async (args, output) =>
      (await import('@quorate/outbox-and-event-sync/cli')).main(['job', ...args], as('job', output)),
  },
  saga: {
    summary: 'Shows, steers and checks sagas and TCCs.',
    run: async (args, output) => (await import('@quorate/tcc-saga/cli')).main(args, as('saga', output)),
  },
  task: {
    summary: 'Lists, retries, removes and pauses tasks.',
    run: async (args, output) =>
      (await import('@quorate/tcc-saga/cli')).main(['task', ...args], as('task', output)),
  },
  sync: {
    summary: 'Makes tables of one database equal to those of another, or compares them.',
    run: async (args, output) =>
      (await import('@quorate/outbox-and-event-sync/cli')).main(['sync', ...args], output),
  },
  atomic: {
    summary: 'Finds and ends forgotten prepared transactions.',
    run: async (args, output) =>
      (await import('@quorate/atomic-commit/cli')).main(args, as('atomic', output)),
  },
  config: {
    summary: 'Reads and changes the configuration of running services.',
    run: async (args, output) =>
      (await import('@quorate/config-and-naming/cli')).configMain(args, as('config', output)),
  },
  naming: {
    summary: 'Shows the instances of services, and takes one out.',
    run: async (args, output) =>
      (await import('@quorate/config-and-naming/cli')).namingMain(args, as('naming', output)),
  },
  log: {
    summary: 'Inspects a replicated log, and recovers one that has lost its majority.',
    run: async (args, output) => (await import('@quorate/replicated-log/cli')).main(args, as('log', output)),
  },
  replica: {
    summary: 'Backs up and restores the store of a replicated node, and changes the members of its group.',
    run: async (args, output) =>
      (await import('@quorate/replication-adapters/cli')).main(args, as('replica', output)),
  },
  replay: {
    summary: 'Replays a flight recording.',
    run: async (args) => (await import('@quorate/flight-recorder/cli')).main(args),
  },
  simulate: {
    summary: 'Runs scenarios under faults, in virtual time.',
    run: async (args, _, program) => (await import('@quorate/simulator/cli')).main(args, { program }),
  },
};

/** The command `quorate`. Resolves with the exit code: 0 if it succeeded, 1 if it failed, 2 for arguments that it does not take. */
export async function main(args: readonly string[], options: ProgramOptions): Promise<number> {
  const { program, version, output = { out: console.log, error: console.error } } = options;
  // The simulator starts its workers with this flag alone.
  const [name = '', ...rest] = args[0] === '--worker' ? ['simulate', ...args] : args;
  if (name === '--version' || rest.join(' ') === '--version') {
    output.out(version);
    return 0;
  }
  provideMongo(async (url, work) => (await import('./commands/open-mongo.js')).withMongo(url, work));
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
  if (command !== undefined) return command.run(rest, { ...output, program: 'quorate' }, program);
  const isHelp = name === '--help' || name === 'help';
  const lines = Object.entries(COMMANDS).map(([one, { summary }]) => `  ${one.padEnd(10)} ${summary}`);
  const help = ['usage: quorate COMMAND [options]', '', ...lines, '', 'quorate COMMAND --help says more'];
  // An option before the command may have a secret for its value.
  const shown = JSON.stringify(name.replace(/=.*/s, '=…'));
  if (!isHelp && name !== '') output.error(`there is no command ${usageError(shown, [name])}\n`);
  (isHelp ? output.out : output.error)(help.join('\n'));
  return isHelp ? 0 : 2;
}

function as(name: string, output: CliOutput): CliOutput {
  return { ...output, program: `quorate ${name}` };
}
