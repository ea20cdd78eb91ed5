// @tier slow
import { claimPorts } from '@quorate/testing';
import { describe, expect, it } from 'vitest';
import { SERVICES } from '../../src/lib/names.ts';
import { demo } from './demo-process.ts';

describe('the demo', () => {
  it('kills every service, loses nothing, and says so in plain lines', async () => {
    process.env['SHOP_PORTS_FROM'] = String((await claimPorts(4_100, [10]))[0]);
    const run = demo('--orders', '24', '--kill-every', '1', '--seed', '11');
    expect(await run.exit, run.lines.join('\n')).toBe(0);
    const output = run.lines.join('\n');
    for (const name of SERVICES) expect(output).toMatch(new RegExp(`SIGKILL +${name} `));
    expect(output).toMatch(/confirmed, \d+ cancelled \(.*timed out/);
    expect(output).toMatch(/The audit passed/);
    expect(output).toMatch(/One order's life, order-\w+:/);
    expect(output).not.toContain('\x1b');
  });
});
