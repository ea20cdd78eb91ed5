import type { AuditRecord, Instance, Release } from '@quorate/config-and-naming';
import { InvalidOptionError, QuorateError } from '@quorate/runtime';
import { type CliCommand, type CliOption, type CliOutput, runCli } from '@quorate/runtime/cli';

const connection: Readonly<Record<string, CliOption>> = {
  url: { value: 'URL', help: 'where a service serves configHandler; otherwise QUORATE_CONFIG_URL' },
  token: { value: 'TOKEN', help: 'made by grantAccess; otherwise QUORATE_CONFIG_TOKEN' },
};
const namespace: CliOption = { value: 'NAME', required: true, help: 'the namespace, such as shop' };
const said: Readonly<Record<string, CliOption>> = {
  note: { value: 'TEXT', help: 'why' },
  'if-version': { value: 'N', help: 'refuses to publish unless this version is in force' },
};
const key: CliOption = { value: 'KEY', required: true, help: 'the key' };
const share: CliOption = { value: 'SHARE', help: 'first only for this share of the instances, such as 0.1' };

type Values = Readonly<Record<string, string>>;
type Output = Promise<Readonly<Record<string, string | number>>>;

const audit: CliCommand = {
  summary: 'Lists releases and changes of access, the newest first.',
  options: connection,
  async run(given) {
    const records = await call<readonly AuditRecord[]>(given, 'audit');
    return Object.fromEntries(
      records.map(({ at, author = 'somebody', action, subject, detail }, index) => [
        `#${String(records.length - index)}`,
        `${new Date(at).toISOString()} ${author}: ${action} ${subject}: ${detail}`,
      ]),
    );
  },
};

/** The commands of `quorate-config`. `print` shows what comes before the command ends. */
function configCommands(print: (line: string) => void): Readonly<Record<string, CliCommand>> {
  return {
    get: {
      summary: 'Prints the values in force, or one of them.',
      options: { namespace, key: { ...key, required: false }, ...connection },
      async run(given) {
        const release = await call<Release | null>(given, path(given));
        const values = shown(release?.values ?? {});
        if (given['key'] === undefined) return values;
        const value = values[given['key']];
        if (value === undefined) throw new InvalidOptionError('--key', given['key'], 'published');
        return { [given['key']]: value };
      },
    },
    set: {
      summary: 'Publishes one value.',
      options: {
        namespace,
        key,
        value: { value: 'JSON', required: true, help: 'its value' },
        ...said,
        ...connection,
      },
      run: (given) => publish(given, { [given['key'] ?? '']: jsonOf('--value', given['value']) }),
    },
    publish: {
      summary:
        'Publishes several values together. Other keys keep theirs.\n' +
        'With --share, repeat it with {} and a larger share, or without one for all.',
      options: {
        namespace,
        values: { value: 'JSON', required: true, help: 'an object, such as {"limit":20}' },
        share,
        ...said,
        ...connection,
      },
      run: (given) => publish(given, jsonOf('--values', given['values'])),
    },
    rollback: {
      summary: 'Publishes the values of an earlier version as a new one.',
      options: {
        namespace,
        version: { value: 'N', required: true, help: 'see history' },
        ...said,
        ...connection,
      },
      run: (given) => publish(given, undefined, '/rollback'),
    },
    history: {
      summary: 'Lists the versions that are kept, the newest first.',
      options: { namespace, ...connection },
      async run(given) {
        const releases = await call<readonly Release[]>(given, path(given, '/history'));
        return Object.fromEntries(releases.map((one) => [`version ${String(one.version)}`, describe(one)]));
      },
    },
    diff: {
      summary: 'Shows which values differ between two versions.',
      options: {
        namespace,
        from: { value: 'N', help: 'the one before the newest by default' },
        to: { value: 'N', help: 'the newest by default' },
        ...connection,
      },
      async run(given) {
        const releases = await call<readonly Release[]>(given, path(given, '/history'));
        const to = Number(given['to'] ?? releases[0]?.version ?? 0);
        const [old, current] = [Number(given['from'] ?? to - 1), to].map((version) =>
          shown(releases.find((one) => one.version === version)?.values ?? {}),
        );
        const keys = new Set([...Object.keys(old ?? {}), ...Object.keys(current ?? {})]);
        const changed = [...keys].filter((one) => old?.[one] !== current?.[one]);
        return Object.fromEntries(
          changed.map((one) => [one, `${old?.[one] ?? '(none)'} → ${current?.[one] ?? '(none)'}`]),
        );
      },
    },
    audit,
    watch: {
      summary: 'Prints each version as it is published, until you stop it.',
      options: { namespace, ...connection },
      async run(given) {
        for await (const release of lines<Release | null>(given, path(given, '/watch')))
          if (release) print(`version ${String(release.version)}: ${describe(release)}`);
        return {};
      },
    },
  };
}

function namingCommands(print: (line: string) => void): Readonly<Record<string, CliCommand>> {
  type Services = Readonly<Record<string, readonly Instance[]>>;
  const list = (services: Services): Record<string, string> =>
    Object.fromEntries(
      Object.entries(services).map(([name, all]) => [name, all.map(({ address }) => address).join(', ')]),
    );
  return {
    list: {
      summary: 'Lists all services with the addresses of their instances.',
      options: connection,
      run: async (given) => list(await call<Services>(given, 'naming')),
    },
    watch: {
      summary: 'Prints the services after each change, until you stop it.',
      options: connection,
      async run(given) {
        for await (const services of lines<Services>(given, 'naming/watch'))
          print(JSON.stringify(list(services)));
        return {};
      },
    },
  };
}

/** The command `quorate-config`. Resolves with the exit code. */
export function configMain(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-config', configCommands(output?.out ?? console.log), args, output);
}

/** The command `quorate-naming`. Resolves with the exit code. */
export function namingMain(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-naming', namingCommands(output?.out ?? console.log), args, output);
}

function path({ namespace: name = '' }: Values, detail = ''): string {
  return `config/${encodeURIComponent(name)}${detail}`;
}

async function publish(given: Values, values: unknown, detail?: string): Output {
  const { note, version, share: part, 'if-version': ifVersion } = given;
  const body = {
    values,
    note,
    version: version === undefined ? undefined : Number(version),
    ifVersion: ifVersion === undefined ? undefined : Number(ifVersion),
    to: part === undefined ? undefined : { share: Number(part) },
  };
  const release = await call<Release>(given, path(given, detail), JSON.stringify(body));
  return { version: release.version, ...shown(release.values) };
}

async function call<T>(given: Values, where: string, body?: string): Promise<T> {
  return (await (await request(given, where, body)).json()) as T;
}

async function* lines<T>(given: Values, where: string): AsyncGenerator<T, void, undefined> {
  const { body } = await request(given, where);
  let rest = '';
  for await (const text of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const parts = (rest + text).split('\n');
    rest = parts.pop() ?? '';
    for (const part of parts) yield JSON.parse(part) as T;
  }
}

async function request(given: Values, where: string, body?: string): Promise<Response> {
  const url = given['url'] ?? process.env['QUORATE_CONFIG_URL'];
  const token = given['token'] ?? process.env['QUORATE_CONFIG_TOKEN'] ?? '';
  if (url === undefined || !URL.canParse(url)) throw new InvalidOptionError('--url', url, 'an address');
  const response = await fetch(`${url.replace(/\/$/, '')}/${where}`, {
    headers: { authorization: `Bearer ${token}` },
    ...(body !== undefined && { method: 'POST', body }),
  });
  if (response.ok) return response;
  const { code = 'FAILED', message = response.statusText } = (await response.json()) as Partial<QuorateError>;
  throw new QuorateError(code, message.replace(`${code}: `, ''));
}

function jsonOf(option: string, text = ''): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    throw new InvalidOptionError(option, text, 'JSON; a text needs quotes, such as \'"on"\'');
  }
}

function shown(values: Release['values']): Record<string, string> {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, JSON.stringify(value)]));
}

function describe({ values, author = 'somebody', note, at, to }: Release): string {
  const audience = to === undefined ? '' : ` for ${JSON.stringify(to)}`;
  const why = note === undefined ? '' : ` (${note})`;
  return `${JSON.stringify(values)}${audience} by ${author} at ${new Date(at).toISOString()}${why}`;
}
