// @tier slow
// Every command of every package, with the slips that people make with an address. The commands are read from the help.
import { once } from 'node:events';
import { type AddressInfo, createServer, Socket } from 'node:net';
import { format, inspect } from 'node:util';
import { main } from 'quorate/cli';
import { afterAll, beforeAll, expect, it, vi } from 'vitest';

const server = createServer((socket) => socket.resetAndDestroy());
/** All that did not go through the output of a command: warnings, and whatever clients print. */
const printed: string[] = [];
const dialledElsewhere: unknown[] = [];
let host: string;

beforeAll(async () => {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const { port } = server.address() as AddressInfo;
  host = `127.0.0.1:${port}`;
  // A malformed address must be refused, and never be completed with a client's default host or port.
  const connect = Reflect.get(Socket.prototype, 'connect');
  vi.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket, ...args: unknown[]) {
    const [first, second] = Array.isArray(args[0]) ? args[0] : args;
    const to = typeof first === 'object' ? first : { port: first, host: second };
    if (to.host === '127.0.0.1' && Number(to.port) === port) return Reflect.apply(connect, this, args);
    dialledElsewhere.push([to.host, to.port, to.path]);
    throw new Error('this is not the server of the test');
  });
  const note = (...parts: unknown[]) => void printed.push(format(...parts));
  for (const method of ['log', 'warn', 'error'] as const) vi.spyOn(console, method).mockImplementation(note);
  vi.spyOn(process, 'emitWarning').mockImplementation(note);
});
afterAll(() => {
  vi.restoreAllMocks();
  server.close();
});

async function run(args: readonly string[]) {
  const lines: string[] = [];
  const write = (line: string) => void lines.push(line);
  const options = { program: 'quorate', version: '', output: { out: write, error: write } };
  const code = await main(args, options).catch((error: unknown) => write(inspect(error)));
  return { args: args.join(' '), code, text: lines.join('\n') };
}

async function commands(words: string[] = []): Promise<{ words: string[]; help: string }[]> {
  const { text: help } = await run([...words, '--help']);
  if (!help.includes('COMMAND --help')) return [{ words, help }];
  const names = Array.from(help.matchAll(/^ {2}([a-z-]+) /gm), ([, name = '']) => name);
  return (await Promise.all(names.map((name) => commands([...words, name])))).flat();
}

const addresses = (scheme: string) => [
  ...[
    'CANARY',
    'CANARY#1',
    'CANARY/1',
    'CANARY?1',
    'CANARY%',
    '1@CANARY',
    '1 CANARY',
    'CANARY'.repeat(20),
  ].map((password) => `${scheme}://app:${password}@${host}/0`),
  `${scheme}://${host}/0?user=app&password=CANARY`,
  `${scheme}:/app:CANARY@${host}/0`,
  `app:CANARY@${host}`,
  `jdbc:${scheme}://${host}/0?password=CANARY`,
  `URL=${scheme}://app:CANARY@${host}/0`,
];

function expectNoPassword(results: readonly { text: string }[]) {
  expect(results.filter(({ text }) => /canary/i.test(text))).toEqual([]);
  expect(printed.filter((text) => /canary/i.test(text))).toEqual([]);
  expect(dialledElsewhere).toEqual([]);
}

it('no command prints an address that is in the wrong place', async () => {
  const all = await commands();
  expect(all.length).toBeGreaterThan(70);
  const results = [];
  for (const { words } of all)
    for (const address of addresses('postgres'))
      for (const args of [
        [...words, address],
        [...words, `--databse=${address}`],
        [`--database=${address}`, ...words],
        [address, ...words],
      ])
        results.push(await run(args));
  expect(results.filter(({ code }) => code !== 1 && code !== 2)).toEqual([]);
  expectNoPassword(results);
});

/** The schemes that each option takes, the usual one first. */
function schemesOf(program: string | undefined, option: string): string[] {
  if (option === 'redis') return ['redis'];
  if (option === 'url' && program !== 'log') return ['http'];
  if (option === 'broker') return ['postgres', 'redis', 'nats', 'amqp', 'mqtt'];
  return ['postgres', 'mysql', program === 'replica' ? 'redis' : 'mongodb'];
}

it('no command prints the password of an address that is malformed, or that does not answer', async () => {
  const cases: string[][] = [];
  const seen = new Set<string>();
  for (const { words, help } of await commands()) {
    const options = Array.from(
      help.matchAll(/^ {2}--([a-z-]+)(?: ([A-Z]\S*))? .*$/gm),
      ([line, name = '', value = '']) => ({
        name,
        value,
        isNeeded: line.endsWith('(required)') || ['id', 'log', 'tables', 'topics'].includes(name),
      }),
    );
    const places = options.filter(({ value }) => value.startsWith('URL'));
    const good = options.flatMap(({ name, value, isNeeded }) => {
      if (words[0] === 'doctor') return name === 'database' ? [[name, '--database=:memory:']] : [];
      if (value.startsWith('URL')) return [[name, `--${name}=${schemesOf(words[0], name)[0]}://${host}/0`]];
      return isNeeded ? [[name, value === '' ? `--${name}` : `--${name}=1`]] : [];
    });
    const files = options.filter(({ name }) => ['clients', 'definitions', 'file'].includes(name));
    for (const { name } of [...places, ...files]) {
      const others = good.flatMap(([one, arg = '']) => (one === name ? [] : [arg]));
      // The commands of one program open an address in the same way, so only the first gets the slower kinds.
      const kind = `${words[0]} ${name}`;
      for (const scheme of schemesOf(words[0], name).slice(0, seen.has(kind) ? 1 : undefined))
        for (const address of addresses(scheme)) cases.push([...words, ...others, `--${name}`, address]);
      seen.add(kind);
    }
  }
  const results = await Promise.all(cases.map((args, at) => run(at % 2 === 0 ? args : [...args, '--json'])));
  expect(results.length).toBeGreaterThan(1_000);
  expect(results.filter(({ code }) => code !== 1)).toEqual([]);
  expectNoPassword(results);
});

it('no command prints a token, a secret or a secret value', async () => {
  const config = ['--namespace', 'shop', '--url', `http://${host}`];
  const results = await Promise.all(
    [
      ['config', 'get', ...config, '--token', 'ada.CANARY\nsecond line'],
      ['config', 'get', ...config, '--token', 'ada.CANARY…'],
      ['config', 'get', ...config, 'ada.CANARY'],
      ['config', 'set', ...config, '--key', 'password', '--value', 'CANARY'],
      ['config', 'set', ...config, '--key', 'password', '--value', '"my', 'CANARY"'],
      ['--token=ada.CANARY', 'config', 'get', ...config],
      ['replica', 'members', '--nodes', `a=${host}`, '--cluster', 'shop', '--secret', 'CANARY'],
    ].map(run),
  );
  expect(results.map(({ code }) => code)).toEqual([1, 1, 2, 1, 2, 2, 1]);
  expectNoPassword(results);
});
