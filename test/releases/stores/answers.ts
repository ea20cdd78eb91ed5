// Stores whose golden files hold no data, but the facts of a release's answers to HTTP requests and commands.
import assert from 'node:assert/strict';
import { Answers, type Facts, lostFacts } from '../answers/answers.js';
import { Site } from '../site.js';
import type { Store } from '../store.js';

/** Answers are promised only to the programs of the last release, so no earlier release has these files. */
const LAST_FORMAT = 11;

type Calls = (site: Site, answers: Answers) => Promise<void>;

const routes = () => import('../answers/routes.js');
const commands = () => import('../answers/commands.js');
const packageCommands = () => import('../answers/package-commands.js');
const workCommands = () => import('../answers/work-commands.js');

/** In 1.6.0 a small command needed `--fields` beside `--json`, or else it answered in sentences. The fields are what is promised. */
function withoutSentences(facts: Facts): Facts {
  const implied = Object.entries(facts)
    .filter(([call]) => call.includes(' --fields'))
    .map(([call, fields]) => [call.replace(' --fields', ''), fields] as const);
  return { ...facts, ...Object.fromEntries(implied) };
}

function answersOf(name: string, load: () => Promise<Calls>): Store<Facts> {
  const ask = async (site: Site): Promise<Facts> => {
    const [calls, answers] = [await load(), new Answers(site)];
    await calls(site, answers);
    return answers.facts;
  };
  return {
    name: `answers-of-${name}`,
    since: LAST_FORMAT,
    goldenOnly: true,
    async write({ options }) {
      // Only the answers are kept, so the calls get a site of their own.
      await using site = new Site(options);
      return await ask(site);
    },
    async read(site, release) {
      assert.deepEqual(lostFacts(withoutSentences(release), await ask(site)), []);
    },
  };
}

export const answerStores: Store[] = [
  answersOf('probes', async () => (await routes()).probes),
  answersOf('inspector', async () => (await routes()).inspector),
  answersOf('inspector-panels', async () => (await import('../answers/panels.js')).panels),
  answersOf('config-api', async () => (await routes()).configApi),
  answersOf('config-commands', async () => (await routes()).configCommands),
  answersOf('saga-commands', async () => (await commands()).sagas),
  answersOf('outbox-commands', async () => (await commands()).messages),
  answersOf('group-and-sync-commands', async () => (await commands()).groupsAndCopies),
  answersOf('database-commands', async () => (await commands()).databases),
  answersOf('replica-commands', async () => (await commands()).replicas),
  answersOf('log-commands', async () => (await commands()).logs),
  answersOf('steering-commands', async () => (await commands()).steering),
  answersOf('inspector-jobs', async () => (await import('../answers/panels.js')).jobs),
  answersOf('event-commands', async () => (await packageCommands()).eventCommands),
  answersOf('event-steering-commands', async () => (await packageCommands()).eventSteering),
  answersOf('broker-and-table-commands', async () => (await packageCommands()).brokersAndTables),
  answersOf('queue-commands', async () => (await commands()).queues),
  answersOf('removal-commands', async () => (await workCommands()).removals),
  answersOf('task-commands', async () => (await workCommands()).tasks),
  answersOf('job-commands', async () => (await workCommands()).jobs),
];
