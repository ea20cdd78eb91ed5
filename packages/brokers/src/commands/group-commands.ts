// The commands that run a group of consumers on its broker.
import { type Broker, BrokerError, type DeadLetterFilter } from '@quorate/brokers';
import { InvalidOptionError } from '@quorate/runtime';
import type { CliCommand, CliOption } from '@quorate/runtime/internal/cli';
import { BROKER_OPTIONS, openBroker } from './open-broker.js';

type Values = Readonly<Record<string, string>>;

const group: CliOption = {
  value: 'NAME',
  kind: 'filter',
  required: true,
  help: 'the name of the group, or the `service` of quorate()',
};
const topics: CliOption = {
  value: 'A,B',
  kind: 'list',
  help: 'its topics; on PostgreSQL and NATS all of them by default',
};
const letters = {
  id: { value: 'ID', kind: 'filter', help: 'only this message' },
  topic: { value: 'TOPIC', kind: 'filter', help: 'only messages of this topic' },
  key: { value: 'KEY', kind: 'filter', mayBeEmpty: true, help: 'only messages of this key' },
  limit: { value: 'NUMBER', kind: 'number', help: 'how many at most, the oldest first' },
  'dead-letter': {
    value: 'TOPIC',
    kind: 'filter',
    help: 'the deadLetter of its subscriptions, NAME.dead by default',
  },
} satisfies Record<string, CliOption>;

/** A command that has the broker open for as long as `work` takes. */
function command(
  summary: string,
  options: CliCommand['options'],
  work: (broker: Broker, group: string, values: Values) => ReturnType<CliCommand['run']>,
): CliCommand {
  return {
    summary,
    options: { ...BROKER_OPTIONS, ...options },
    async run(values) {
      await using opened = await openBroker(values);
      return await work(opened.broker, values['group'] ?? '', values);
    },
  };
}

async function topicsOf(broker: Broker, name: string, { topics: given }: Values): Promise<readonly string[]> {
  const found = given?.split(',') ?? (await broker.groups()).find((one) => one.name === name)?.topics;
  if (found !== undefined) return found;
  throw new InvalidOptionError(
    '--topics',
    given,
    `given: ${broker.name} does not list the topics of the group ${JSON.stringify(name)}`,
  );
}

function filterOf({ id, topic, key, limit, 'dead-letter': deadLetter }: Values): DeadLetterFilter {
  return { id, topic, key, deadLetter, limit: limit === undefined ? undefined : Number(limit) };
}

/** The commands by their names. */
export const groupCommands: Readonly<Record<string, CliCommand>> = {
  lag: command(
    'Counts the messages that a group of consumers has not finished.',
    { group, topics },
    async (broker, name, values) => ({
      lag: await broker.group(name).lag(await topicsOf(broker, name, values)),
    }),
  ),
  dead: command(
    'Lists the dead letters of a group of consumers, 100 by default. With --json, also their payloads.\n' +
      'Those of `events` and `subscribes` are in the database: use `quorate outbox list --state dead`.',
    { group, ...letters },
    async (broker, name, values) => {
      const found = await broker.group(name).listDead(filterOf(values));
      if (values['json'] !== undefined) return { letters: found };
      const lines = found.map(({ id, topic, key, attempts, reason }) =>
        [id, topic, key, String(attempts), reason].map((cell) => cell.replace(/\p{Cc}+/gu, ' ')).join('\t'),
      );
      return ['ID\tTOPIC\tKEY\tATTEMPTS\tREASON', ...lines].join('\n');
    },
  ),
  redrive: command(
    'Gives the dead letters on a broker to their group of consumers again, all by default.\n' +
      'Those of `events` and `subscribes` are in the database: use `quorate outbox retry --id ID`, or `replay` for all.',
    { group, ...letters },
    async (broker, name, values) => {
      const redriven = await broker.group(name).redrive(filterOf(values));
      if (redriven === 0)
        process.emitWarning(
          new BrokerError(
            'NOTHING_REDRIVEN',
            `${broker.name} has no such dead letter that it can give to ${JSON.stringify(name)}; those of \`events\` and ` +
              "`subscribes` are in the service's database, where `quorate outbox replay` tries them again",
          ),
        );
      return { redriven };
    },
  ),
  retire: command(
    'Removes a group of consumers from topics, and drops the messages that wait for it.\n' +
      'Refuses while a member subscribes to them. Its dead letters stay.',
    {
      group,
      topics: { value: 'A,B', kind: 'list', required: true, help: 'the topics that it is to leave' },
      force: { help: 'do not wait for the lease of a member that has crashed' },
    },
    async (broker, name, values) => {
      const names = await topicsOf(broker, name, values);
      await broker.group(name).remove(names, { force: values['force'] !== undefined });
      return { removed: names.join(', ') };
    },
  ),
};
