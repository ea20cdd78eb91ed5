// The checks of what happens between the members of a group, and of running one.
import type { ReceivedMessage, SubscribeOptions, Subscription } from '@quorate/brokers';
import { errorCode, sleep, systemRuntime } from '@quorate/runtime';
import { strict as assert } from 'node:assert';
import { type Check, eventually, firstsOf, Inbox, QUICK, QUIET, range } from './context.js';

/** Whether the broker has an operation; one that has not must say so. */
async function isSupported(call: Promise<unknown>): Promise<boolean> {
  try {
    await call;
    return true;
  } catch (error) {
    if (errorCode(error) !== 'BROKER_UNSUPPORTED') throw error;
    return false;
  }
}

/** Checks for {@link conformance}. */
export const groupChecks: readonly Check[] = [
  {
    name: 'gives each subscription of a group its own topics, or refuses the second',
    async run(context) {
      const { topic, group } = context;
      const other = `${topic}-other`;
      const broker = await context.open();
      const [first, second] = [new Inbox(), new Inbox()];
      await broker.subscribe([topic], group, first.add);
      const subscribed = broker.subscribe([other], group, second.add);
      if (broker.capabilities.mixedTopics === false) {
        await assert.rejects(subscribed, { code: 'GROUP_TOPICS_DIFFER' });
        return;
      }
      await subscribed;
      await context.publish(
        broker,
        context.message('a', 'second', { topic: other }),
        context.message('a', 'first'),
      );
      await first.count(context, 1);
      await second.count(context, 1);
      assert.deepEqual([first.payloads(), second.payloads()], [['first'], ['second']]);
    },
  },
  {
    name: 'brings a new topic to the member that has it, in order, while an older member runs',
    async run(context) {
      const { topic, group } = context;
      const added = `${topic}-added`;
      const all = new Inbox();
      const older = new Inbox();
      const handleOlder = (message: ReceivedMessage): void => {
        older.add(message);
        all.add(message);
      };
      const patient = { ...QUIET, retry: { attempts: Number.POSITIVE_INFINITY, maxMs: 200 } };
      await (await context.open()).subscribe([topic], group, handleOlder, patient);
      const publisher = await context.open();
      await context.publish(publisher, context.message('old', 0));
      await all.count(context, 1);
      await (await context.open()).subscribe([topic, added], group, all.add, patient);
      await context.publish(
        publisher,
        ...range(10).flatMap((n) => [
          context.message('new', n, { topic: added }),
          context.message('old', n + 1),
        ]),
      );
      await all.count(context, 21);
      assert.deepEqual(firstsOf(older, 'new'), [], 'a handler got a topic that it did not subscribe to');
      assert.deepEqual([firstsOf(all, 'old'), firstsOf(all, 'new')], [range(11), range(10)]);
    },
  },
  {
    name: 'keeps the messages of a topic that no member has any more',
    async run(context) {
      const { topic, group } = context;
      const retired = `${topic}-retired`;
      const broker = await context.open();
      await broker.declare([topic, retired], group);
      await context.publish(
        broker,
        context.message('a', 'retired', { topic: retired }),
        context.message('b', 'own'),
      );
      const [inbox, kept] = [new Inbox(), new Inbox()];
      await broker.subscribe([topic], group, inbox.add, { ...QUIET, retry: { ...QUICK, attempts: 1 } });
      await inbox.count(context, 1);
      // One queue cannot keep them for ever without stopping the other topics.
      if (broker.capabilities.mixedTopics === false)
        await broker.subscribe([`${group}.dead`], `${group}.dead`, kept.add);
      else await broker.subscribe([retired], group, kept.add);
      await kept.count(context, 1);
      assert.deepEqual([[...new Set(inbox.payloads())], kept.payloads()], [['own'], ['retired']]);
    },
  },
  {
    name: 'lets other keys pass a failing one with a long backlog, as far as its capabilities say',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      const { passesFailingKeys = 'window' } = broker.capabilities;
      const backlog = passesFailingKeys === 'window' ? 10 : 100;
      const inbox = new Inbox();
      let mostHeld = 0;
      await broker.declare([topic], group);
      await context.publish(broker, ...range(backlog).map((n) => context.message('bad', n)));
      await context.publish(broker, ...range(5).map((n) => context.message(`good${n}`, n)));
      const subscription = await broker.subscribe(
        [topic],
        group,
        (message) => {
          if (message.key === 'bad' && inbox.messages.length < 5) throw new Error('not yet');
          inbox.add(message);
        },
        { ...QUIET, maxInFlight: 16, retry: { ...QUICK, attempts: Number.POSITIVE_INFINITY } },
      );
      await inbox.until(
        context,
        () => {
          mostHeld = Math.max(mostHeld, subscription.inFlight);
          // A broker may deliver a message twice.
          return new Set(inbox.messages.map(({ id }) => id)).size >= backlog + 5;
        },
        'all messages',
      );
      assert.deepEqual(firstsOf(inbox, 'bad'), range(backlog));
      if (passesFailingKeys === 'always') assert.ok(mostHeld <= 32, `it held ${mostHeld} messages`);
    },
  },
  {
    name: 'changes a group over to partitions and back, in which all members work, one at a time on a key; or refuses',
    async run(context) {
      const { topic, group } = context;
      const publisher = await context.open();
      const partitioned = { ...QUIET, partitioned: true };
      // Where it always holds, there is nothing to change over.
      if (publisher.capabilities.partitioned === 'always') return;
      if (publisher.capabilities.partitioned === undefined) {
        await assert.rejects(
          publisher.subscribe([topic], group, () => undefined, partitioned),
          { code: 'BROKER_UNSUPPORTED' },
        );
        return;
      }
      const inbox = new Inbox();
      const inWork = new Set<string>();
      const workers = new Set<string>();
      let overlaps = 0;
      const join = async (name: string, options: SubscribeOptions): Promise<Subscription> => {
        const handle = async (message: ReceivedMessage): Promise<void> => {
          if (inWork.has(message.key)) overlaps++;
          inWork.add(message.key);
          await sleep(systemRuntime, 5);
          inWork.delete(message.key);
          workers.add(name);
          inbox.add(message);
        };
        return (await context.open()).subscribe([topic], group, handle, options);
      };
      const keys = range(32).map((n) => `k${n}`);
      let rounds = 0;
      /** Publishes until these members have worked in one round, and leaves messages in work. */
      const publishUntil = async (...names: readonly string[]): Promise<void> => {
        await eventually(context, async () => {
          await inbox.count(context, (rounds - 1) * keys.length);
          const worked = names.filter((name) => workers.has(name));
          workers.clear();
          const round = rounds++;
          await context.publish(publisher, ...keys.map((key) => context.message(key, round)));
          assert.deepEqual(worked, names);
        });
      };
      const plain = await join('plain', QUIET);
      await publishUntil('plain');
      const first = await join('first', partitioned);
      await plain.close();
      await publishUntil('first');
      const second = await join('second', partitioned);
      await publishUntil('first', 'second');
      await join('plain again', QUIET);
      await Promise.all([first.close(), second.close()]);
      await publishUntil('plain again');
      await inbox.count(context, rounds * keys.length);
      for (const key of keys) assert.deepEqual(firstsOf(inbox, key), range(rounds));
      assert.equal(overlaps, 0, 'two members worked on one key at a time');
    },
  },
  {
    name: 'hands over batches in the order of their keys, and gives up only the message that fails',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      await broker.declare([topic], group);
      const good = range(30).map((n) => context.message(`k${n % 10}`, Math.floor(n / 10)));
      await context.publish(broker, context.message('bad', 'bad'), ...good);
      const [inbox, dead] = [new Inbox(), new Inbox()];
      const sizes: number[] = [];
      await broker.subscribeBatch(
        [topic],
        group,
        (messages) => {
          sizes.push(messages.length);
          if (messages.some(({ key }) => key === 'bad')) throw new Error('refused');
          for (const message of messages) inbox.add(message);
        },
        { ...QUIET, maxBatch: 8, retry: { attempts: 1 } },
      );
      await broker.subscribe([`${group}.dead`], `${group}.dead`, dead.add);
      await inbox.count(context, 30);
      await dead.count(context, 1);
      for (const n of range(10)) assert.deepEqual(firstsOf(inbox, `k${n}`), range(3));
      assert.deepEqual(dead.payloads(), ['bad']);
      assert.ok(Math.max(...sizes) <= 8, `batches had ${sizes.join(', ')} messages`);
    },
  },
  {
    name: 'counts what waits for a group, and removes it without touching another, or says that it cannot',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      const [retired, staying] = [broker.group(`${group}-retired`), broker.group(group)];
      await broker.declare([topic], `${group}-retired`);
      await broker.declare([topic], group);
      if (!(await isSupported(retired.lag([topic])))) return;
      await context.publish(broker, ...range(3).map((n) => context.message('a', n)));
      await eventually(context, async () => {
        assert.deepEqual([await retired.lag([topic]), await staying.lag([topic])], [3, 3]);
      });
      if (!(await isSupported(retired.remove([topic])))) return;
      await context.publish(broker, context.message('a', 3));
      // A broker that cannot tell the topics of a group may keep its empty queue.
      assert.ok([0, 'GROUP_NOT_FOUND'].includes((await retired.lag([topic]).catch(errorCode)) ?? ''));
      await eventually(context, async () => {
        assert.equal(await staying.lag([topic]), 4);
      });
      const inbox = new Inbox();
      await broker.subscribe([topic], group, inbox.add);
      await assert.rejects(staying.remove([topic]), { code: 'GROUP_IN_USE' });
      await inbox.count(context, 4);
      await eventually(context, async () => {
        assert.equal(await staying.lag([topic]), 0);
      });
    },
  },
  {
    name: 'refuses every operation on a group that does not exist',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      await broker.declare([topic], group);
      await context.publish(broker, context.message('a', 0));
      const misspelt = broker.group(`${group}x`);
      for (const call of [
        () => misspelt.lag([topic]),
        () => misspelt.listDead(),
        () => misspelt.redrive(),
        () => misspelt.remove([topic]),
        () => misspelt.remove([topic], { force: true }),
      ])
        await assert.rejects(call, { code: /^(GROUP_NOT_FOUND|BROKER_UNSUPPORTED)$/ });
    },
  },
  ...(['key', 'none'] as const).map((orderBy): Check => ({
    name: `keeps a group with orderBy '${orderBy}' while another process has a member, which tells of a removal by force`,
    async run(context) {
      const { topic, group } = context;
      const operator = await context.open();
      const admin = operator.group(group);
      await operator.declare([topic], `${group}-spare`);
      if (!(await isSupported(operator.group(`${group}-spare`).remove([topic])))) return;
      await operator.declare([topic], `${group}-neighbour`);
      const inbox = new Inbox();
      const codes: unknown[] = [];
      const onError = ({ cause }: Error): void => void codes.push(errorCode(cause));
      const member = await (await context.open()).subscribe([topic], group, inbox.add, { orderBy, onError });
      /** Publishes until the member has one of these messages. */
      const reach = (payload: string): Promise<void> =>
        eventually(context, async () => {
          await context.publish(operator, context.message('a', payload));
          assert.ok(inbox.payloads().includes(payload), `the member gets nothing ${payload} the removal`);
        });
      await reach('before');
      await assert.rejects(admin.remove([topic]), { code: 'GROUP_IN_USE' });
      const refusal = await admin.remove([topic], { force: true }).catch(errorCode);
      await reach('after');
      if (refusal === undefined) {
        await eventually(context, async () => {
          await reach('long after');
          assert.ok(codes.includes('GROUP_REMOVED'), `onError got ${JSON.stringify(codes)}`);
        });
        assert.ok(member.health().lastError, 'health does not tell of the removal');
      } else assert.equal(refusal, 'GROUP_IN_USE');
      await member.close();
      await admin.remove([topic]);
    },
  })),
  {
    name: 'lists dead letters, and redrives them to their group alone, or says that it cannot',
    async run(context) {
      const { topic, group } = context;
      const broker = await context.open();
      const admin = broker.group(group);
      await broker.declare([topic], group);
      if (!(await isSupported(admin.listDead()))) return;
      const [inbox, neighbour] = [new Inbox(), new Inbox()];
      let isBroken = true;
      const handle = (message: ReceivedMessage): void => {
        if (isBroken) throw new Error('broken');
        inbox.add(message);
      };
      await broker.subscribe([topic], group, handle, { ...QUIET, retry: { attempts: 1 } });
      await broker.subscribe([topic], `${group}-2`, neighbour.add);
      const messages = range(3).map((n) => context.message('a', n, { headers: { own: 'yes' } }));
      await context.publish(broker, ...messages);
      await eventually(context, async () => {
        assert.deepEqual(
          (await admin.listDead()).map((one) => [one.id, one.topic, one.payload, one.attempts, one.reason]),
          messages.map(({ id, payload }) => [id, topic, payload, 1, 'broken']),
        );
      });
      assert.equal((await admin.listDead({ limit: 2 })).length, 2);
      isBroken = false;
      assert.equal(await admin.redrive({ id: messages[1]?.id }), 1);
      assert.equal(await admin.redrive(), 2);
      assert.deepEqual(await admin.listDead(), []);
      await context.publish(broker, context.message('a', 3));
      await inbox.count(context, 4);
      await neighbour.count(context, 4);
      assert.deepEqual([inbox.payloads(), neighbour.payloads()], [[1, 0, 2, 3], range(4)]);
      assert.deepEqual(
        [inbox.messages[0]?.id, inbox.messages[0]?.headers],
        [messages[1]?.id, { own: 'yes' }],
      );
    },
  },
];
