// The commands of `quorate-outbox`, as the single packages offer them. Releases before the fifth do not have these packages.
import { main as brokers } from '@quorate/brokers/cli';
import { main as events } from '@quorate/outbox/cli';
import { main as tables } from '@quorate/table-sync/cli';
import type { Site } from '../site.js';
import type { Answers } from './answers.js';
import { groupsAndCopies, messages, steering } from './commands.js';

export const eventCommands = (site: Site, answers: Answers): Promise<void> =>
  messages(site, answers, ['quorate-events', events]);

export const eventSteering = (site: Site, answers: Answers): Promise<void> =>
  steering(site, answers, ['quorate-events', events]);

export const brokersAndTables = (site: Site, answers: Answers): Promise<void> =>
  groupsAndCopies(site, answers, ['quorate-brokers', brokers], ['quorate-tables', tables]);
