/** The commands that pause, resume and empty a topic. */
import { topicAdmin } from '@quorate/outbox';
import { identifierOption, type QueueAddress } from '@quorate/runtime';
import { type CliCommand, type CliOption, DATABASE_OPTIONS } from '@quorate/runtime/internal/cli';
import { withOutbox } from './command-database.js';

const topic: CliOption = {
  value: 'TOPIC',
  kind: 'filter',
  required: true,
  help: 'the topic, as list shows it',
};

/** A command means one queue, by the name under which the lists show it. */
function addressOf(name = ''): QueueAddress {
  return { queue: identifierOption('topic', name) };
}

function action(method: 'pause' | 'resume', summary: string): CliCommand {
  return {
    summary,
    options: {
      ...DATABASE_OPTIONS,
      topic: {
        value: 'TOPIC',
        kind: 'filter',
        required: true,
        help: `the topic to ${method}; TOPIC@broker is the sending of a topic in \`publishes\``,
      },
    },
    run: (values) =>
      withOutbox(values, async (db) => {
        const topics = topicAdmin(db);
        await topics[method](addressOf(values['topic']));
        return { paused: await topics.paused() };
      }),
  };
}

/** The commands by their names. */
export const topicCommands: Readonly<Record<string, CliCommand>> = {
  pause: action('pause', 'Stops the handling of a topic in all relays within seconds. Its messages wait.'),
  resume: action('resume', 'Resumes a paused topic.'),
  remove: {
    summary: 'Removes a message that waits. Answers removed, running or missing.',
    options: {
      ...DATABASE_OPTIONS,
      topic,
      id: { value: 'ID', kind: 'filter', required: true, help: 'its id, as list shows it' },
    },
    run: ({ topic = '', id = '', ...values }) =>
      withOutbox(values, async (db) => ({ [id]: await topicAdmin(db).remove(addressOf(topic), id) })),
  },
  clear: {
    summary: 'Removes all messages of a topic that have not started. Dead ones stay.',
    options: { ...DATABASE_OPTIONS, topic },
    run: ({ topic = '', ...values }) =>
      withOutbox(values, async (db) => ({ removed: await topicAdmin(db).clear(addressOf(topic)) })),
  },
  paused: {
    summary: 'Lists the topics that are paused.',
    options: { ...DATABASE_OPTIONS },
    run: (values) => withOutbox(values, async (db) => ({ paused: await topicAdmin(db).paused() })),
  },
};
