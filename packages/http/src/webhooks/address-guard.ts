/** Decides which IP addresses a webhook may go to. The ranges are those of IANA's registries of special-purpose addresses. */
import { BlockList, isIP } from 'node:net';
import { InvalidOptionError, QuorateError } from '@quorate/runtime';

const SPECIAL_V4 = [
  '0.0.0.0/8', // this network
  '10.0.0.0/8', // private
  '100.64.0.0/10', // shared by carriers
  '127.0.0.0/8', // loopback
  '168.63.129.16/32', // Azure's platform, although it is a public address
  '169.254.0.0/16', // link-local, with the metadata of clouds
  '172.16.0.0/12', // private
  '192.0.0.0/24', // protocol assignments
  '192.0.2.0/24', // documentation
  '192.88.99.0/24', // 6to4 relays
  '192.168.0.0/16', // private
  '198.18.0.0/15', // benchmarks
  '198.51.100.0/24', // documentation
  '203.0.113.0/24', // documentation
  '224.0.0.0/3', // multicast, reserved and broadcast
];
/** Networks with only IPv6 reach an IPv4 address behind this prefix of 96 bits. */
const NAT64 = '64:ff9b::';
/** Everything else is refused: loopback, link-local, unique local, multicast, and IPv4-mapped in any spelling. */
const GLOBAL_V6 = ['2000::/3', `${NAT64}/96`];
const SPECIAL_V6 = [
  '2001::/23', // protocol assignments, with Teredo
  '2001:db8::/32', // documentation
  '2002::/16', // 6to4
  '3fff::/20', // documentation
];

/** Returns a test that passes public addresses, and those in the ranges of `allow`. */
export function addressGuard(allow: readonly string[] = []): (address: string) => boolean {
  if (!Array.isArray(allow)) throw new InvalidOptionError('allow', allow, 'a list of addresses and ranges');
  const allowed = listOf(allow);
  const translated = SPECIAL_V4.map(
    (range) => NAT64 + range.replace(/\d+$/, (bits) => String(96 + Number(bits))),
  );
  const special = listOf([...SPECIAL_V4, ...SPECIAL_V6, ...translated]);
  const global = listOf(GLOBAL_V6);
  // Some runtimes have a BlockList that matches nothing, which would let every address pass.
  if (!special.check('10.0.0.1', 'ipv4') || !special.check('2002::1', 'ipv6'))
    throw new QuorateError(
      'WEBHOOK_GUARD_UNAVAILABLE',
      'net.BlockList does not work in this runtime, so private addresses cannot be refused; upgrade it, or send webhooks from Node',
    );
  return (address) => {
    const family = familyOf(address);
    if (family === undefined) return false;
    if (allowed.check(address, family)) return true;
    return !special.check(address, family) && (family === 'ipv4' || global.check(address, family));
  };
}

function listOf(ranges: readonly unknown[]): BlockList {
  const list = new BlockList();
  for (const range of ranges) {
    const [, address = '', bits] = /^([^/]+)(?:\/(\d+))?$/.exec(String(range)) ?? [];
    const family = familyOf(address);
    const allBits = family === 'ipv4' ? 32 : 128;
    if (family === undefined || Number(bits) > allBits)
      throw new InvalidOptionError('allow', range, 'an IP address, or a range such as "10.1.0.0/16"');
    list.addSubnet(address, Number(bits ?? allBits), family);
  }
  return list;
}

function familyOf(address: string): 'ipv4' | 'ipv6' | undefined {
  const version = isIP(address);
  if (version === 0) return undefined;
  return version === 4 ? 'ipv4' : 'ipv6';
}
