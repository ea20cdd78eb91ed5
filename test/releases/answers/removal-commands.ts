// The commands that remove, erase and steer work. Releases before the sixth do not have them.
import { main as outbox } from '@quorate/outbox-and-event-sync/cli';
import { main as events } from '@quorate/outbox/cli';
import { migrate } from '@quorate/sql';
import { BranchRefused, createCoordinator, defineTask, taskClient, tccSagaSchema } from '@quorate/tcc-saga';
import { main as saga } from '@quorate/tcc-saga/cli';
import type { Site } from '../site.js';
import type { Answers } from './answers.js';
import { openSqlite, withMessages, withSagas } from './databases.js';

export async function removals(site: Site, answers: Answers): Promise<void> {
  for (const [name, main] of [
    ['quorate-outbox', outbox],
    ['quorate-events', events],
  ] as const) {
    const { db, url } = openSqlite(site, name);
    const waiting = answers.placeholder('waiting', (await withMessages(db)).at(-1) ?? '');
    const database = `--database ${answers.placeholder('db', url)}`;
    for (const command of [
      ...['erase --key dead-1', 'erase --key waiting'],
      ...[`remove --topic order --id ${waiting}`, 'clear --topic order'],
    ])
      await answers.run(main, `${name} ${command} ${database}`);
  }
  const { db, url } = openSqlite(site, 'sagas');
  await withSagas(site, db);
  for (const key of ['done', 'waiting'])
    await answers.run(saga, `quorate-saga erase --key ${key} --database ${answers.placeholder('db', url)}`);
}

export async function tasks(site: Site, answers: Answers): Promise<void> {
  const { db, url } = openSqlite(site, 'shop');
  await migrate(db, tccSagaSchema);
  const mail = defineTask('mail', () => Promise.reject(new BranchRefused('no such address')));
  const coordinator = createCoordinator({ db, definitions: [mail], onError: () => undefined });
  site.atEnd(() => coordinator.close());
  const client = taskClient(coordinator, mail);
  await client.begin({ id: 'failed', input: null });
  await coordinator.drain();
  for (const id of ['first', 'second']) await client.begin({ id, input: null });
  for (const command of [
    ...['list', 'pause', 'resume', 'retry --id failed'],
    ...['remove --id first', 'cancel --id second', 'clear'],
  ])
    await answers.run(
      saga,
      `quorate-saga task ${command} --name mail --database ${answers.placeholder('db', url)}`,
    );
}
