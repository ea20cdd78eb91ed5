// @tier night
import { execFileSync } from 'node:child_process';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mqttBroker } from '@quorate/brokers/mqtt';
import { connect, connectAsync } from 'mqtt';
import { expect, it, onTestFinished } from 'vitest';
import { BROKERS } from '../chaos/services/brokers.js';
import { ledgerIn } from './harness/ledger.js';
import { procedure } from './harness/page.js';
import { database, replica, server } from './harness/servers.js';
import { eventOf } from './harness/shop.js';
import { traffic, until } from './harness/traffic.js';

procedure('docs/brokers/broker-servers.md#change-a-password-on-mosquitto');

it('members and publishers move to a second user, and no message is dropped', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'quorate-passwords-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [file, rights, log] = ['passwords', 'rights', 'log'].map((name) => join(folder, name));
  writeFileSync(file, '', { mode: 0o600 });
  function add(user: string): void {
    execFileSync('mosquitto_passwd', ['-b', file, user, `secret of ${user}`]);
    appendFileSync(rights, `user ${user}\ntopic readwrite #\n`, { mode: 0o600 });
  }
  const loginOf = (username: string) => ({ username, password: `secret of ${username}` });
  add('first');
  const settings = {
    ...BROKERS.mqtt.settings,
    password_file: file,
    acl_file: rights,
    log_dest: `file ${log}`,
  };
  const mosquitto = await server('mqtt', { settings });
  const admits = (user: string): Promise<boolean> =>
    connectAsync(mosquitto.url, { ...loginOf(user), reconnectPeriod: 0 }).then(
      (client) => client.endAsync().then(() => true),
      () => false,
    );
  function lastUserOf(group: string): string | undefined {
    const logins = readFileSync(log, 'utf8').matchAll(/ as (\S+) \(.*u'(\w+)'\)/g);
    return [...logins].findLast(([, client]) => client === `quorate/${group}`)?.[2];
  }

  async function service(url: string, options: object) {
    const start = async (user: string) => {
      const broker = mqttBroker((given) => connect(mosquitto.url, { ...given, ...loginOf(user) }), {
        awaitSave: true,
      });
      onTestFinished(() => broker.close());
      const started = await replica(url, { broker, ...options });
      return { ...started, stop: () => started.stop().then(() => broker.close()) };
    };
    return Object.assign([await start('first')], { start });
  }
  async function subscriber(name: string) {
    const url = await database();
    const ledger = await ledgerIn(url);
    const subscribes = { 'order.placed': (tx, { payload }) => ledger.record(tx, payload) };
    return { ledger, fleet: await service(url, { service: name, subscribes }) };
  }
  const [stock, report] = [await subscriber('stock'), await subscriber('report')];
  stock.fleet.push(await stock.fleet.start('first'));
  const orders = await service(await database(), { service: 'orders', publishes: ['order.placed'] });
  const requests = traffic((n) => orders[0].publish(eventOf(n)), { everyMs: 50 });
  async function replace(fleet: typeof orders, at: number, user: string): Promise<void> {
    const last = fleet[at];
    fleet[at] = await fleet.start(user);
    await requests.more(5);
    await last.stop();
    await requests.more(10);
  }
  await requests.more();

  add('second');
  await mosquitto.reload({ settings });
  await until('the new user is admitted', () => admits('second'));
  // Mishap: the first deployment is rolled back half-way.
  await replace(stock.fleet, 0, 'second');
  await replace(stock.fleet, 0, 'first');
  for (const at of [0, 1]) await replace(stock.fleet, at, 'second');
  await replace(orders, 0, 'second');

  // Mishap: the deployment has left out a service, and the log shows that.
  expect(lastUserOf('report')).toBe('first');
  await replace(report.fleet, 0, 'second');
  for (const group of ['stock', 'report'])
    await until(`${group} has the new user`, () => lastUserOf(group) === 'second');

  execFileSync('mosquitto_passwd', ['-D', file, 'first']);
  await mosquitto.reload({ settings });
  await until('the old user is refused', async () => !(await admits('first')));
  await requests.more();

  await requests.stop();
  for (const { ledger } of [stock, report]) await ledger.expectClean(requests.accepted);
});
