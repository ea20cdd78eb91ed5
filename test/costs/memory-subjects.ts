// State in the memory of a process. Its operations must not wait, because `elementsVisited` counts them.
import assert from 'node:assert/strict';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createRing } from '@quorate/hash-ring';
import { createBoundedKeys } from '@quorate/hash-ring/bounded';
import { createCausalInbox, createCausalOutbox, createHlc } from '@quorate/logical-clocks';
import { LogState } from '../../packages/atomic-commit/src/core/log-state.js';
import { type Subject, unused } from './growth.js';
import { range } from './store-subjects.js';

export const MEMORY_SUBJECTS: Record<string, () => Subject> = {
  config() {
    const backend = memoryBackend();
    return {
      async grow(from, to) {
        for (let at = from; at < to; at += 100)
          await backend.publish(range(at, at + 100).map((n) => ({ key: `other/${n}`, value: 'v' })));
      },
      flat: {
        publish: () => backend.publish([{ key: 'own/a', value: 'v' }]),
        get: () => backend.get('own/'),
      },
    };
  },
  'ordered log'() {
    const state = new LogState();
    const write = (key: string, scans: [string, number][] = []) =>
      assert.ok(state.apply(state.at + 1, { reads: [], scans, writes: [[key, '1']] }));
    return {
      grow: (from, to) => range(from, to).forEach((n) => write(`other/${n}`)),
      flat: {
        'commit after a list': () => write('own/a', [['own/', state.at]]),
        list: () => assert.equal(state.below('own/').length, 1),
        'a follower reads one change': () =>
          assert.equal(state.changesSince(state.at - 1, '').changes.length, 1),
      },
    };
  },
  'bounded keys'() {
    const keys = createBoundedKeys(createRing(['a', 'b', 'c', 'd']), { loadFactor: 1 });
    return {
      grow: (from, to) => range(from, to).forEach((n) => keys.assign(`k${n}`)),
      flat: {
        'assign and release 200'() {
          const names = range(0, 200).map(unused);
          for (const name of names) keys.assign(name);
          for (const name of names) keys.release(name);
        },
      },
    };
  },
  'causal inbox'() {
    const sender = (node: string) =>
      createCausalOutbox<number>({
        node,
        clock: createHlc({ node }),
        inbox: createCausalInbox({ maxBuffered: 0 }),
      });
    const [late, prompt] = [sender('late'), sender('prompt')];
    // This event never arrives, so all later ones of its node wait.
    late.emit(0);
    const inbox = createCausalInbox<number>({ maxBuffered: 20_000 });
    return {
      grow: (from, to) => range(from, to).forEach((n) => inbox.offer(late.emit(n))),
      flat: { offer: () => assert.equal(inbox.offer(prompt.emit(0)).length, 1) },
      linear: { missing: () => inbox.missing() },
    };
  },
};
