import { expect, it, onTestFinished } from 'vitest';
import { PoolServers } from '../src/postgres/pool-servers.js';

async function warningsOf(answers: (servers: PoolServers) => void): Promise<number> {
  let count = 0;
  const note = ({ message }: Error) => message.startsWith('REPLICAS_SHARE_POOL') && count++;
  process.on('warning', note);
  onTestFinished(() => void process.off('warning', note));
  answers(new PoolServers('a pool'));
  await new Promise(setImmediate);
  return count;
}

it.each([
  ['ABABAB', 1],
  ['ABCA', 1],
  ['AABBCC', 0],
  ['A-A-B', 0],
])('the answers %s, where a dash is silence, give %i warnings', async (answers, wanted) => {
  const count = await warningsOf((servers) => {
    for (const one of answers) servers.expectAnswer()(one === '-' ? undefined : one);
  });
  expect(count).toBe(wanted);
});

it('the late answer of a replaced server gives no warning', async () => {
  const count = await warningsOf((servers) => {
    servers.expectAnswer()('A');
    const late = servers.expectAnswer();
    servers.expectAnswer()('B');
    late('A');
    servers.expectAnswer()('B');
  });
  expect(count).toBe(0);
});
