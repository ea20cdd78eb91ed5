import { recoverLog } from '@quorate/replicated-log';
import { InvalidOptionError } from '@quorate/runtime';
import { type CliCommand, type CliOutput, runCli } from '@quorate/runtime/internal/cli';
import { type CliStorages, openDatabaseLogs, openDirectories } from './cli-storage.js';

const recover: CliCommand = {
  summary:
    "Makes one member's log the beginning of a new cluster, when a majority is lost for good.\n" +
    'Acknowledged writes that this member did not have are lost: take the one with the latest log.\n' +
    'The old log stays as it is.',
  options: {
    directory: { value: 'DIRECTORY', help: "the member's file log; the node must not run" },
    url: {
      value: 'URL',
      help: 'or the database with its log, postgres://… or mysql://…; DATABASE_URL by default',
    },
    log: { value: 'NAME', help: 'with --url: the name of its log' },
    into: {
      value: 'PLACE',
      required: true,
      help: 'an empty directory for the new log; with --url its name, in the same database',
    },
    id: { value: 'ID', required: true, help: 'the node that is the only voter of the new cluster' },
    'others-never-return': {
      required: true,
      help: 'you promise that no other member of the old cluster runs again',
    },
  },
  async run(values) {
    const { into = '', id = '' } = values;
    const storages = await open(values, into);
    try {
      const recovery = await recoverLog(storages.from, storages.into, id);
      return {
        ...recovery,
        next: `start ${id} on ${into} with another group, and let new nodes with new ids and empty storages join`,
      };
    } finally {
      await storages.close();
    }
  },
};

function open(values: Readonly<Record<string, string>>, into: string): Promise<CliStorages> {
  const { directory, log, url = directory === undefined ? process.env['DATABASE_URL'] : undefined } = values;
  if (url === undefined && directory !== undefined) return openDirectories(directory, into);
  if (url !== undefined && directory === undefined && log !== undefined)
    return openDatabaseLogs(url, log, into);
  throw new InvalidOptionError('--directory', directory, 'given, or else --url together with --log');
}

/** The command `quorate-log`. Resolves with the exit code. */
export function main(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-log', { recover }, args, output);
}
