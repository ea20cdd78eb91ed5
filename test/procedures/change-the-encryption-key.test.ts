// @tier night
import { expect, it } from 'vitest';
import { z } from 'zod';
import { backendAt, createTables, instance } from './harness/configuration.js';
import { procedure } from './harness/page.js';
import { database } from './harness/servers.js';
import { traffic, until } from './harness/traffic.js';

const page = procedure('docs/config-and-naming/configuration.md#change-the-encryption-key');
const [OLD, NEW] = [Buffer.alloc(32, 'old'), Buffer.alloc(32, 'new')];
const [password, newPassword] = ['the password of the shop', 'its successor'];
const schemas = { password: z.string().default(''), token: z.number().default(0) };

/** Two instances under traffic. The secret `password` changes at most once, and the secret `token` changes during deployments. */
async function shop() {
  const url = await database();
  await createTables(url);
  const start = (keys) =>
    instance(backendAt(url), { schemas, secrets: { names: ['password', 'token'], keys } });
  const first = await start([OLD]);
  await first.config.publish({ password });
  const fleet = [first, await start([OLD])];
  const requests = traffic((n) =>
    expect([password, newPassword]).toContain(fleet[n % 2].config.get('password')),
  );
  let token = 0;

  async function deploy(at, keys) {
    const before = fleet[at];
    fleet[at] = await start(keys);
    await before.config.close();
    await requests.more(4);
  }
  /** Publishes through one instance, and returns whether each has the new value once it has seen the release. */
  async function changeToken(at) {
    const { version } = await fleet[at].config.publish({ token: ++token });
    await until('the release', () => fleet.every(({ config }) => config.status.version === version));
    return fleet.map(({ config }) => config.get('token') === token);
  }
  return { fleet, requests, start, deploy, changeToken };
}

it('every instance reads every secret while the key changes', async () => {
  const { fleet, requests, start, deploy, changeToken } = await shop();
  async function deployAll(keys) {
    for (const at of [0, 1]) {
      await deploy(at, keys);
      expect(await changeToken(at)).toEqual([true, true]);
      expect(fleet.flatMap(({ errors }) => errors)).toEqual([]);
    }
  }
  const publishAgain = () => page.program('publish', { scope: { config: fleet[0].config } });

  await deployAll([OLD, NEW]);
  await deployAll([NEW, OLD]);
  const { version: before } = fleet[0].config.status;
  // The check of the last step notices a secret that was not published again.
  await expect(start([NEW])).rejects.toThrow(/password is encrypted with a key/);
  // Somebody else changes the secret after the operator's program has read it.
  const [{ config: own }, { config: other }] = fleet;
  const overtaken = {
    get: (key) => own.get(key),
    status: own.status,
    publish: (...args) => other.publish({ password: newPassword }).then(() => own.publish(...args)),
  };
  await expect(page.program('publish', { scope: { config: overtaken } })).rejects.toThrow('CONFIG_CONFLICT');
  await until('the new password', () => own.get('password') === newPassword);
  await publishAgain();
  await deployAll([NEW]);
  expect(fleet.map(({ config }) => config.get('password'))).toEqual([newPassword, newPassword]);

  // Mishap: a rollback to a version that needs the old key. The warning says what to do.
  await fleet[0].config.rollback(before);
  expect(fleet[0].errors.join()).toMatch(/password .* new instances will not start; publish it again/);
  await expect(start([NEW])).rejects.toThrow(/CONFIG_INVALID/);
  await requests.more();
  await publishAgain();
  await deploy(1, [NEW]);
  await until('health', () => fleet.every(({ config }) => config.health().status === 'working'));

  await requests.stop();
  expect(requests.failed).toEqual([]);
});

it('without the first step, an instance misses a new secret until it gets both keys', async () => {
  const { fleet, requests, start, deploy, changeToken } = await shop();
  await deploy(0, [NEW, OLD]);
  expect(await changeToken(0)).toEqual([true, false]);
  expect(fleet[1].config.health().status).toBe('degraded');
  await expect(start([OLD])).rejects.toThrow(/token is encrypted with a key/);

  await deploy(1, [OLD, NEW]);
  expect(fleet[1].config.get('token')).toBe(1);
  await requests.stop();
  expect(requests.failed).toEqual([]);
});
