import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Deferred, deferred } from '@quorate/runtime';
import { compiled } from '@quorate/testing';
import { ask, freePorts, runScript, until } from '@quorate/testing/bench';
import { type Group, kill, type Member } from './group.js';
import type { CallName, NodeArguments } from './node.js';

const IDS = ['a', 'b', 'c'];

interface Node extends Member {
  readonly id: string;
  status(): Promise<{ readonly leader?: string; readonly term: number }>;
}

export async function startQuorate(folder: string): Promise<Group> {
  // Compiled beforehand, so that a restart does not measure the compiler.
  const script = pathToFileURL(await compiled(join(import.meta.dirname, 'node.ts')));
  process.execArgv = [];
  const free = await freePorts(IDS.length);
  const ports = Object.fromEntries(IDS.map((id, at) => [id, free[at] ?? 0]));
  const start = (id: string): Promise<Node> => startNode(script, { id, ports, directory: join(folder, id) });
  const nodes = await Promise.all(IDS.map(start));
  const leaderOf = (): Promise<Node> =>
    until(async () => {
      const status = await nodes[0]?.status();
      return nodes.find(({ id }) => id === status?.leader);
    });
  const leader = await leaderOf();
  return {
    leader,
    term: async () => (await leader.status()).term,
    async killFollower() {
      const present = await leaderOf();
      const follower = nodes.find((node) => node !== leader && node !== present);
      if (follower === undefined) throw new Error('the group has no follower');
      await kill(follower.process);
      return () => start(follower.id);
    },
  };
}

async function startNode(script: URL, given: NodeArguments): Promise<Node> {
  const child = runScript(script, given, undefined);
  await ask(child, undefined);
  const waiting = new Map<number, Deferred<unknown>>();
  let calls = 0;
  child.on('message', ({ n, answer, error }: { n: number; answer?: unknown; error?: string }) => {
    if (error === undefined) waiting.get(n)?.resolve(answer);
    else waiting.get(n)?.reject(new Error(error));
    waiting.delete(n);
  });
  child.on('exit', () => {
    for (const call of waiting.values()) call.reject(new Error(`node ${given.id} has ended`));
  });
  const call = <T>(name: CallName, argument?: unknown): Promise<T> => {
    const answer = deferred<unknown>();
    waiting.set(++calls, answer);
    child.send({ n: calls, name, argument });
    return answer.promise as Promise<T>;
  };
  return {
    id: given.id,
    process: child,
    write: (from) => call('write', from),
    read: (level) => call('read', level),
    page: () => call('page'),
    backup: (path) => call('backup', path),
    snapshot: () => call('snapshot'),
    pause: () => call('pause'),
    status: () => call('status'),
  };
}
