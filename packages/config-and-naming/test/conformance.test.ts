import { backendConformance } from '@quorate/config-and-naming/conformance';
import { memoryBackend } from '@quorate/config-and-naming/memory';
import { createVirtualRuntime } from '@quorate/runtime/virtual';
import { describe, it } from 'vitest';
import { logNodes } from './log-nodes.js';
import { restorableStore } from './restorable-store.js';

const runner = { describe, it };

backendConformance({
  name: 'memory',
  runner,
  setup() {
    const runtime = createVirtualRuntime();
    return Promise.resolve({ runtime, backend: memoryBackend({ runtime }), close: () => Promise.resolve() });
  },
});

backendConformance({
  name: 'a replicated log of three nodes',
  runner,
  async setup() {
    const runtime = createVirtualRuntime();
    const { nodes, close } = await logNodes(runtime);
    // Not the node that leads, if it can be helped.
    const [, , last] = nodes;
    if (last === undefined) throw new Error('there are three nodes');
    return { runtime, backend: last.backend, close };
  },
});

backendConformance({
  name: 'the machine of a replicated log, which takes snapshots of other histories',
  runner,
  restorable: true,
  setup() {
    const runtime = createVirtualRuntime();
    const store = restorableStore(() => runtime.now());
    const expire = (): void => {
      store.machine.advance(runtime.now());
      runtime.setTimer(100, expire);
    };
    expire();
    const backUp = () => store.backUp().then((backup) => () => store.restore(backup));
    return Promise.resolve({
      runtime,
      backend: store.connect(runtime),
      backUp,
      close: () => Promise.resolve(),
    });
  },
});
