import { BlockList } from 'node:net';
// The guard is a pure function. Nothing here resolves or dials an address.
import { expect, it, vi } from 'vitest';
import { addressGuard } from '../src/webhooks/address-guard.js';

const words = (text: string): string[] => text.trim().split(/\s+/);

it('refuses private and special addresses in every spelling', () => {
  const refused = words(`
    0.0.0.0 0.255.0.1 10.0.0.1 10.255.255.255 100.64.0.0 100.127.255.255 127.0.0.1 127.9.9.9 168.63.129.16 169.254.169.254
    172.16.0.0 172.31.255.255 192.0.0.192 192.168.1.1 198.19.0.1 203.0.113.1 224.0.0.1 240.0.0.1 255.255.255.255
    :: ::1 0:0:0:0:0:0:0:1 ::127.0.0.1 ::7f00:1 ::ffff:127.0.0.1 ::FFFF:a9fe:a9fe 0:0:0:0:0:ffff:10.0.0.1 ::ffff:0:7f00:1
    64:ff9b::7f00:1 64:ff9b::169.254.169.254 64:ff9b:1::1 2002:7f00:1:: 2001::1 2001:db8::1 100::1
    fc00::1 fd00:ec2::254 fe80::1 fe80::1%eth0 febf::1 fec0::1 ff02::1
    localhost 0x7f.1 2130706433 127.1 010.0.0.1 [::1]`);
  expect(refused.filter(addressGuard())).toEqual([]);
});

it('passes public addresses, also next to a private range and behind NAT64', () => {
  const passed = words(`
    9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 172.15.255.255 172.32.0.0 192.169.0.0 223.255.255.255
    2001:200::1 2a00::1 64:ff9b::b00:1`);
  expect(passed.filter(addressGuard())).toEqual(passed);
});

it('passes the ranges that are allowed, and no others', () => {
  const given = words('10.1.2.3 10.2.0.0 127.0.0.1 127.0.0.2 fd00::1 fd01::1');
  expect(given.filter(addressGuard(['10.1.0.0/16', '127.0.0.1', 'fd00::/16']))).toEqual(
    words('10.1.2.3 127.0.0.1 fd00::1'),
  );
});

it.each([true, ['localhost'], ['10.0.0.0/33'], ['10.0.0.0/']].map((allow) => ({ allow })))(
  'refuses allow: $allow',
  ({ allow }) => {
    expect(() => addressGuard(allow as string[])).toThrow(/INVALID_OPTION/);
  },
);

it('refuses to work in a runtime whose BlockList matches nothing', () => {
  using check = vi.spyOn(BlockList.prototype, 'check');
  check.mockReturnValue(false);
  expect(() => addressGuard()).toThrow('WEBHOOK_GUARD_UNAVAILABLE');
});
