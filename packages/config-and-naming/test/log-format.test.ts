import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { ConfigMachine } from '@quorate/config-and-naming/replicated-log';
import * as fc from 'fast-check';
import { describe, expect, it, vi } from 'vitest';
import { type ConfigCommand, decodeCommand, encode } from '../src/core/log-format.js';

interface Golden {
  readonly commands: readonly { readonly text: string; readonly command: ConfigCommand }[];
  readonly snapshot: string;
  readonly entries: readonly unknown[];
}

const bytes = (text: string): Uint8Array => Buffer.concat([Uint8Array.of(1), Buffer.from(text)]);

describe('bytes in the log', () => {
  it('of version 1 stay readable forever', async () => {
    const golden = JSON.parse(readFileSync(join(import.meta.dirname, 'golden/log.json'), 'utf8')) as Golden;
    for (const { text, command } of golden.commands) {
      expect(decodeCommand(bytes(text))).toEqual(command);
      expect(encode(command)).toEqual(bytes(text));
    }
    const machine = new ConfigMachine();
    await machine.restore(
      (async function* chunks() {
        yield await Promise.resolve(bytes(golden.snapshot).subarray(0, 7));
        yield bytes(golden.snapshot).subarray(7);
      })(),
    );
    expect(machine.query({ prefix: '' }).entries).toEqual(golden.entries);
    const chunks: Uint8Array[] = [];
    for await (const chunk of machine.snapshot()) chunks.push(chunk);
    expect(Buffer.concat(chunks)).toEqual(bytes(golden.snapshot));
  });

  it('of a snapshot are written and read in pieces, whatever the values are and wherever the chunks end', async () => {
    const values = ['},{"key":"x"}', '},{', ']}', '"\\', 'ü😀', 'v'.repeat(300)];
    const machine = new ConfigMachine();
    for (let index = 1; index <= 60; index++) {
      const writes = Array.from({ length: 100 }, (_, at) => ({
        key: `k/${index}/${at}`,
        value: values[at % values.length] ?? '',
        ...(at === 0 && { ttlMs: 100_000 - index }),
      }));
      machine.apply([{ index, term: 1, timeMs: 0, data: encode({ type: 'publish', writes }) }]);
    }
    const chunks: Uint8Array[] = [];
    for await (const chunk of machine.snapshot()) chunks.push(chunk);
    const whole = Buffer.concat(chunks);
    expect(whole.equals(encode(JSON.parse(whole.subarray(1).toString()) as never))).toBe(true);
    for (const size of [37, 50_000]) {
      const restored = new ConfigMachine();
      const parse = vi.spyOn(JSON, 'parse');
      const cut = Array.from({ length: Math.ceil(whole.length / size) }, (_, at) =>
        whole.subarray(at * size, (at + 1) * size),
      );
      await restored.restore(Readable.from(cut));
      const longest = Math.max(...parse.mock.calls.map(([text]) => text.length));
      parse.mockRestore();
      expect(longest).toBeLessThan(size + 1_000);
      expect(restored.query({ prefix: '' })).toEqual(machine.query({ prefix: '' }));
      expect(restored.nextTimeMs()).toBe(100_000 - 60);
    }
  });

  it('are refused with an error if they are anything else', async () => {
    const machine = new ConfigMachine();
    const judge = (given: Uint8Array): void => {
      expect(() => {
        machine.check(given);
      }).toThrow(/./);
    };
    await fc.assert(fc.property(fc.uint8Array({ maxLength: 200 }), judge));
    await fc.assert(fc.property(fc.json(), (text) => judge(bytes(text))));
    const wrong = [
      { type: 'publish' },
      { type: 'publish', writes: [null] },
      { type: 'publish', writes: [{ key: 'k', value: 7 }] },
      { type: 'publish', writes: [{ key: 'k', value: 'v', ttl: 7 }] },
      { type: 'renew', keys: 'k', ttlMs: 1 },
      { type: 'renew', keys: ['k'] },
    ];
    for (const command of wrong) judge(bytes(JSON.stringify(command)));
  });
});
