/** Checks that need more than the nodes of the network. A link asks for each by naming its hook in `extras`. */
import { describeError } from '@quorate/runtime';
import { strict as assert } from 'node:assert';
import type { Transport } from '../contract.js';
import { whenReady } from '../when-ready.js';
import { type Check, type CheckContext, numbered, numberOf } from './harness.js';

const POLL_MS = 50;

/** Polls until `holds` is true, and fails after the limit. */
async function until(
  check: CheckContext,
  what: string,
  holds: () => boolean | Promise<boolean>,
): Promise<void> {
  const { runtime } = check.node();
  const dueMs = runtime.monotonic() + check.limits.timeoutMs;
  while (!(await holds())) {
    assert.ok(runtime.monotonic() < dueMs, `waited in vain for ${what}`);
    await check.pause(POLL_MS);
  }
}

function answeredBy(check: CheckContext, from: Transport, to: string, number: number): Promise<void> {
  const ask = (): Promise<Uint8Array> => from.request(to, 'who', numbered(0), { timeoutMs: 20 * POLL_MS });
  return until(check, `an answer of process ${String(number)} of ${to}`, () =>
    ask().then(
      (body) => numberOf(body) === number,
      () => false,
    ),
  );
}

export const neighbourChecks: readonly Check[] = [
  {
    number: 26,
    name: 'a node is reached again after a second process of its name has died',
    nodes: 2,
    extra: 'namesake',
    async run(check) {
      const [a, b] = [check.node(0), check.node(1)];
      assert.ok(check.network.namesake !== undefined, 'setup must offer namesake');
      const second = await check.network.namesake(1);
      b.respond('who', () => numbered(1));
      second.transport.respond('who', () => numbered(2));
      await second.transport.start();
      await answeredBy(check, a, b.self, 2);
      await until(check, 'the first process to say that its name is taken', () =>
        describeError(b.whyDown?.(a.self)).includes('NAME_TAKEN'),
      );
      await second.kill();
      await answeredBy(check, a, b.self, 1);
      await until(check, 'the first process to be working', () => b.health?.()?.status === 'working');
    },
  },
  {
    number: 27,
    name: 'a node that is locked out says why',
    nodes: 1,
    extra: 'lockedOut',
    async run(check) {
      assert.ok(check.network.lockedOut !== undefined, 'setup must offer lockedOut');
      const { transport, reason } = await check.network.lockedOut(0);
      const refusal = await transport.start().catch((error: unknown) => describeError(error));
      if (refusal !== undefined) {
        assert.match(refusal, reason, 'the error of start');
        return;
      }
      await until(check, `health() to name ${String(reason)}`, () => {
        const { status = 'working', lastError } = transport.health?.() ?? {};
        return status !== 'working' && reason.test(describeError(lastError));
      });
      const peer = check.id(0);
      await until(check, 'the session to end', () => !transport.peers().some(({ up }) => up));
      await assert.rejects(whenReady(transport, [peer], { timeoutMs: 1 }), reason);
      await assert.rejects(transport.request(peer, 'any', numbered(0), { timeoutMs: 1_000 }), reason);
    },
  },
  {
    number: 28,
    name: 'closing a transport leaves another one on the same client alone',
    nodes: 1,
    extra: 'onSameClient',
    async run(check) {
      assert.ok(check.network.onSameClient !== undefined, 'setup must offer onSameClient');
      const { staying, leaving, noticedWithinMs } = await check.network.onSameClient();
      await check.start([check.node(), staying, leaving]);
      await leaving.close();
      await check.pause(noticedWithinMs);
      await until(check, 'the other transport to be working', () => staying.health?.()?.status === 'working');
      await check.quiet(staying, check.node());
    },
  },
];
