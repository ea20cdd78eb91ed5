// The HTTP routes of the health probes, the inspector and the configuration API, and the commands that call the latter.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { openConfig, openNaming } from '@quorate/config-and-naming';
import { configMain, namingMain } from '@quorate/config-and-naming/cli';
import { configHandler, grantAccess } from '@quorate/config-and-naming/http';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createInspector } from '@quorate/inspector';
import { outboxPanel } from '@quorate/inspector/outbox';
import { sagaPanel } from '@quorate/inspector/sagas';
import { type Health, healthHandler, QuorateError, systemRuntime } from '@quorate/runtime';
import type { Site } from '../site.js';
import { HOUR_MS } from '../store.js';
import type { Answers } from './answers.js';
import { openSqlite, withMessages, withSagas } from './databases.js';

export async function probes(_: Site, answers: Answers): Promise<void> {
  const stalledFor = (ms: number) => {
    const health = {
      status: 'stalled',
      sinceMs: systemRuntime.now() - ms,
      lastError: new QuorateError('SILENT', 'no answer'),
    };
    return healthHandler({ relay: { health: () => health as Health } }, { restartAfterMs: HOUR_MS });
  };
  const [briefly, long] = [
    await answers.serve('briefly', stalledFor(0)),
    await answers.serve('long', stalledFor(2 * HOUR_MS)),
  ];
  const healthy = await answers.serve('healthy', healthHandler({}));
  for (const path of ['/live', '/livez', '/liveness', '/health/live/?probe=1']) {
    await answers.request(`GET ${briefly}${path}`, 200);
    await answers.request(`GET ${long}${path}`, 503);
  }
  for (const path of ['/', '/ready', '/readyz']) {
    await answers.request(`GET ${healthy}${path}`, 200);
    await answers.request(`GET ${briefly}${path}`, 503);
  }
}

export async function inspector(site: Site, answers: Answers): Promise<void> {
  const { db } = openSqlite(site, 'shop');
  const coordinator = await withSagas(site, db);
  const [, first = '', second = ''] = await withMessages(db);
  const [dead, otherDead] = [answers.placeholder('dead', first), answers.placeholder('other-dead', second)];
  const token = 'a-token-of-some-length';
  const rights = ['sagas.retry', 'sagas.compensate', 'outbox.retry', 'outbox.skip'];
  const panels = [sagaPanel(coordinator), outboxPanel(db)];
  const made = createInspector({ token, panels, rights, parts: { coordinator }, enabled: true });
  site.atEnd(() => made.close());
  const url = await answers.serve('inspector', made.handler);
  const bearer = { authorization: `Bearer ${token}` };

  await answers.request(`GET ${url}/`, 401);
  await answers.request(`GET ${url}/?token=${token}`, 303);
  await answers.request(`GET ${url}/?panel=Unknown`, 404, bearer);
  await answers.request(`POST ${url}/?panel=Sagas&action=retry&id=stuck`, 403, bearer);
  for (const query of [
    ...['', 'file=page.js', 'file=page.css', 'panels', 'overview', 'follow=stuck'],
    ...['panel=Sagas', 'panel=Sagas&text=stuck', 'panel=Sagas&limit=1', 'panel=Sagas&filter.status=stuck'],
    ...['panel=Sagas&item=stuck', 'panel=Sagas&item=waiting', 'panel=Sagas&count&matching=&action=retry'],
    ...['panel=Outbox', `panel=Outbox&item=${dead}`],
  ])
    await answers.request(`GET ${url}/?${query}`, 200, bearer);
  for (const query of [
    ...['panel=Sagas&action=retry&matching=stuck', 'panel=Sagas&action=compensate&id=waiting&id=unknown'],
    ...[`panel=Outbox&action=retry&id=${dead}`, `panel=Outbox&action=skip&id=${otherDead}`],
  ])
    await answers.request(`POST ${url}/?${query}`, 200, { ...bearer, 'x-quorate-inspector': '1' });
}

/** Serves a namespace with two releases and a service with one instance. Returns the address and a token for all. */
async function serveConfig(site: Site, answers: Answers): Promise<{ url: string; token: string }> {
  const backend = memoryBackend();
  const anything = {
    '~standard': { version: 1, vendor: 'test', validate: (value: unknown) => ({ value }) },
  } as const;
  const config = await openConfig({
    backend,
    namespace: 'shop',
    schemas: { limit: anything, banner: anything },
  });
  site.atEnd(() => config.close());
  for (const limit of [1, 2]) await config.publish({ limit, banner: 'Sale' }, { author: 'ann', note: 'why' });
  const naming = await openNaming({ backend, onError: () => undefined });
  site.atEnd(() => naming.close());
  await naming.register('stock', { id: 'one', address: 'stock-1', metadata: { zone: 'a' }, ttlMs: HOUR_MS });
  const token = await grantAccess(backend, { name: 'ada', role: 'publisher', namespaces: ['*'] });
  return { url: await answers.serve('config', configHandler({ backend, configs: [config] })), token };
}

export async function configApi(site: Site, answers: Answers): Promise<void> {
  const { url, token } = await serveConfig(site, answers);
  const send = (call: string, body?: object, status = 200): Promise<void> =>
    answers.request(call.replace(' ', ` ${url}/`), status, { authorization: `Bearer ${token}` }, body);
  const trial = (limit: number) =>
    send('POST config/shop', { values: { limit }, to: { share: 0.1 }, note: 'why' });

  await trial(3);
  for (const path of ['', '/history', '/keys', '/trials', '/watch']) await send(`GET config/shop${path}`);
  await send('POST config/shop/widen', { key: 'limit', to: { share: 0.5 }, ifVersion: 3 });
  await send('POST config/shop/promote', { key: 'limit' });
  await trial(4);
  await send('POST config/shop/abort', { key: 'limit' });
  await send('POST config/shop/preview', { values: { limit: 5 } });
  await send('POST config/shop/unset', { keys: ['banner'] });
  await send('POST config/shop/rollback', { version: 1 });
  for (const path of ['naming', 'naming/watch']) await send(`GET ${path}`);
  await send('POST naming/evict', { service: 'stock', id: 'one', forMs: HOUR_MS });
  await send('GET audit');
  await send('POST config/shop', { values: { limit: 6 }, ifVersion: 1 }, 409);
  await send('POST config/shop', {}, 400);
  await send('GET unknown', undefined, 404);
  await answers.request(`GET ${url}/config/shop`, 401);
}

export async function configCommands(site: Site, answers: Answers): Promise<void> {
  const { url, token } = await serveConfig(site, answers);
  const connection = `--url ${url} --token ${answers.placeholder('token', token)}`;
  const file = join(site.folder, 'values.json');
  writeFileSync(file, '{"limit":9}');
  const apply = `apply --file ${answers.placeholder('file', file)}`;
  const trial = 'set --key limit --value 3 --share 0.1';
  const withFields = (...commands: string[]): string[] => commands.flatMap((one) => [one, `${one} --fields`]);
  for (const command of [
    ...[
      trial,
      ...withFields('get', 'trials', 'history', 'diff'),
      'widen --key limit --share 0.5',
      'abort --key limit',
    ],
    ...[
      trial,
      'promote --key limit',
      'publish --values {"limit":4}',
      'unset --key banner',
      'rollback --version 1',
    ],
    ...[apply, `${apply} --yes`],
  ])
    await answers.run(configMain, `quorate-config ${command} --namespace shop ${connection}`);
  for (const command of [
    ...withFields('list'),
    'instances --service stock',
    'evict --service stock --id one',
  ])
    await answers.run(namingMain, `quorate-naming ${command} ${connection}`);
  for (const command of withFields('audit'))
    await answers.run(configMain, `quorate-config ${command} ${connection}`);
}
