import { AsyncLocalStorage } from 'node:async_hooks';
import { detached, inRestoredContext } from '@quorate/runtime/internal';
import { afterAll, describe, expect, it, vi } from 'vitest';

const tenant = new AsyncLocalStorage<string | undefined>();
afterAll(() => tenant.disable());

describe('detached work', () => {
  it('sees neither its caller’s context nor one that earlier detached work has entered', async () => {
    detached(() => tenant.enterWith('earlier'));
    const seen = tenant.run('caller', () =>
      detached(async () => [tenant.getStore(), await Promise.resolve().then(() => tenant.getStore())]),
    );
    expect(await seen).toEqual([undefined, undefined]);
  });

  it('does not see the request in which the package was loaded', async () => {
    const copy = new URL('../src/platform/node.ts?again', import.meta.url).href;
    const { platform } = (await tenant.run('request', () => import(copy))) as {
      platform: { detached: typeof detached };
    };
    expect(platform.detached(() => tenant.getStore())).toBeUndefined();
  });
});

describe('the hook restoreContext', () => {
  it('cannot hide a failure by dropping the promise', async () => {
    const work = () => Promise.reject(new Error('declined'));
    await expect(inRestoredContext((_, run) => void run(), {}, work)).rejects.toThrow('declined');
  });

  it('fails the attempt if it does not call the work in time', async () => {
    const work = vi.fn<() => void>();
    const kept: (() => Promise<unknown>)[] = [];
    await expect(inRestoredContext((_, run) => kept.push(run), {}, work)).rejects.toThrow(
      'CONTEXT_NOT_RESTORED',
    );
    await expect(kept[0]?.()).rejects.toThrow('CONTEXT_NOT_RESTORED');
    expect(work).not.toHaveBeenCalled();
  });
});
