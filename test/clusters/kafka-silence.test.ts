// @tier night
// Kafka's rows of the silence matrix on Kafka itself, with each client and group protocol, and with real accounts.
import { kafkaBroker } from '@quorate/brokers/kafka';
import { afterAll, describe, it, vi } from 'vitest';
import { kafkaFront } from '../../packages/brokers/test/clusters/kafka-front.js';
import { aclsOf, realKafka, sessionsOf } from '../../packages/brokers/test/clusters/real-kafka.js';
import { operatorOf, variantOf, VARIANTS } from '../../packages/brokers/test/integration/kafka-variants.js';
import { row as brokerRow } from '../integration/silence/brokers.js';
import type { Account } from '../silence/account.js';
import { loginOf } from '../silence/clients.js';
import {
  refuse,
  throughIdleFailover,
  throughSilence,
  throughTakeover,
  type Timings,
} from '../silence/days.js';
import type { Row, Site } from '../silence/row.js';
import { LEASE_MS, openWorld } from '../silence/site.js';
import { tableOf } from '../silence/table.js';

vi.setConfig({ maxConcurrency: 25 });

const [USER, PASSWORD] = ['service', 'the-right-password'];
const cluster = await realKafka({ accounts: { [USER]: PASSWORD }, settings: sessionsOf(LEASE_MS) });
const operator = await operatorOf(cluster.brokers);
const results = new Map<string, Timings>();
const record = (name: string, timings: Timings) => results.set(name, { ...results.get(name), ...timings });
afterAll(async () => {
  const refusals = ['writes', 'reads', 'logins'].flatMap((what) => [
    `told of refused ${what}`,
    `back with ${what}`,
  ]);
  console.log(`${tableOf(results)}\n\n${tableOf(results, refusals)}`);
  await operator[Symbol.asyncDispose]();
  await cluster[Symbol.asyncDispose]();
});

function rowOf(variant: string, side: 'publisher' | 'subscriber'): Row {
  const row = brokerRow('kafka', side, false, async ({ name, leaseMs, defer }, url, options) => {
    await operator.create(name, 2);
    const front = await kafkaFront(url);
    defer(front.close);
    const client = variantOf(variant, [front.url], { account: loginOf(url), requestTimeout: 5_000 });
    return kafkaBroker(client, { ...options, sessionTimeoutMs: leaseMs });
  });
  return { ...row, server: () => Promise.resolve(cluster.brokers.join()) };
}

/** The server's passwords are fixed while it runs, so the client's is spoiled on its way there. */
async function accountFor({ name, defer }: Pick<Site, 'name' | 'defer'>): Promise<Account> {
  let mayLogIn = true;
  const front = await kafkaFront(cluster.saslBrokers.join(), (request) => {
    if (!mayLogIn && request.includes(PASSWORD)) request.write('?', request.indexOf(PASSWORD));
  });
  defer(front.close);
  const may = (right: 'read' | 'write') => (isAllowed: boolean) => {
    const acl = aclsOf(USER, right, name);
    return isAllowed ? operator.admin.createAcls({ acl }) : operator.admin.deleteAcls({ filters: acl });
  };
  await Promise.all([may('read')(true), may('write')(true)]);
  return {
    url: `kafka://${USER}:${PASSWORD}@${front.url}`,
    cause: /authoriz|authentication/i,
    mayWrite: may('write'),
    mayRead: may('read'),
    mayLogIn(isAllowed) {
      mayLogIn = isAllowed;
      if (!isAllowed) front.cut();
      return Promise.resolve();
    },
  };
}

describe.concurrent.each(VARIANTS)('%s', (variant) => {
  for (const side of ['publisher', 'subscriber'] as const) {
    const [row, name] = [rowOf(variant, side), `${side} on ${variant}`];
    it(`a ${side} notices silence, says so, recovers and closes`, async () => {
      record(name, await throughSilence(row));
    });
    it(`a ${side} tells the truth when its account is refused`, async () => {
      await using world = await openWorld(row);
      record(name, await refuse(row, world, await accountFor(world)));
    });
    if (row.takeover === undefined) continue;
    it(`a ${side} that is idle continues after a failover`, () => throughIdleFailover(row));
    it(`a ${side} is taken over when its machine vanishes`, async () => {
      record(name, await throughTakeover(row));
    });
  }
});
