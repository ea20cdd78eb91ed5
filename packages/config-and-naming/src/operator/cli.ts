import {
  type AuditRecord,
  ConfigError,
  type Instance,
  type Preview,
  type Release,
  type Trial,
  type ValueChange,
} from '@quorate/config-and-naming';
import { InvalidOptionError } from '@quorate/runtime';
import {
  type CliCommand,
  type CliOption,
  type CliOutput,
  FIELDS_OPTION,
  oneLine,
  runCli,
} from '@quorate/runtime/internal/cli';
import { byKey, readAppliedFile } from './applied-file.js';
import { call, type Given, lines } from './cli-client.js';
import { showingWarnings, type Warn, type Warned, type WarningCommand } from './cli-warnings.js';
import { diffValues, noteText } from '../core/releases.js';
import { newestValues, rolloutOf, trialsOf } from '../core/rollout.js';

const connection: Readonly<Record<string, CliOption>> = {
  url: { value: 'URL', help: 'where a service serves configHandler; otherwise QUORATE_CONFIG_URL' },
  token: { value: 'TOKEN', help: 'made by grantAccess; otherwise QUORATE_CONFIG_TOKEN' },
};
const namespace: CliOption = {
  value: 'NAME',
  kind: 'filter',
  required: true,
  help: 'the namespace, such as shop',
};
const said: Readonly<Record<string, CliOption>> = {
  note: { value: 'TEXT', help: 'why' },
  'if-version': {
    value: 'N',
    kind: 'filter',
    mayBeEmpty: true,
    help: 'refuses to publish unless this version is in force',
  },
};
const key: CliOption = { value: 'KEY', kind: 'filter', required: true, help: 'the key' };
const service: CliOption = {
  value: 'NAME',
  kind: 'filter',
  required: true,
  help: 'the service, such as stock',
};
const share: CliOption = {
  value: 'SHARE',
  kind: 'filter',
  mayBeEmpty: true,
  help: 'first only for this share of the instances, such as 0.1',
};

type Output = Promise<Readonly<Record<string, string | number>>>;

const audit: WarningCommand = {
  summary: 'Lists releases and changes of access, the newest first.',
  options: { ...connection, ...FIELDS_OPTION },
  async run(given) {
    const records = await call<readonly AuditRecord[]>(given, 'audit');
    if ('fields' in given) return { records };
    return Object.fromEntries(
      records.map(({ at, author = 'somebody', action, subject, detail }, index) => [
        `#${String(records.length - index)}`,
        `${new Date(at).toISOString()} ${author}: ${action} ${subject}: ${detail}`,
      ]),
    );
  },
};

const trialCommands: Readonly<Record<string, WarningCommand>> = {
  trials: {
    summary: 'Lists the keys that are on trial.',
    options: { namespace, ...connection, ...FIELDS_OPTION },
    async run(given) {
      const trials = await call<readonly Trial[]>(given, path(given, '/trials'));
      return 'fields' in given ? { trials } : Object.fromEntries(shownTrials(trials));
    },
  },
  widen: {
    summary: 'Gives the trial of a key to another share of the instances.',
    options: { namespace, key, share: { ...share, required: true }, ...said, ...connection },
    async run(given, warn) {
      const trials = await call<readonly Trial[]>(given, path(given, '/trials'));
      // A trial for some labels must not spread beyond them.
      const { labels } = trials.find(({ values }) => Object.hasOwn(values, given['key'] ?? ''))?.to ?? {};
      return change(given, warn, '/widen', {
        key: given['key'],
        to: { labels, share: numberOf(given, 'share') },
      });
    },
  },
  promote: {
    summary: 'Gives the trial of a key to everybody.',
    options: { namespace, key, ...said, ...connection },
    run: (given, warn) => change(given, warn, '/promote', { key: given['key'] }),
  },
  abort: {
    summary: 'Ends the trial of a key; its instances get the values for everybody again.',
    options: { namespace, key, ...said, ...connection },
    run: (given, warn) => change(given, warn, '/abort', { key: given['key'] }),
  },
};

/** The commands of `quorate-config`. `print` shows what comes before the command ends. */
function configCommands(print: (line: string) => void): Readonly<Record<string, WarningCommand>> {
  return {
    get: {
      summary: 'Prints the values for everybody and those on trial, or those of one key.',
      options: { namespace, key: { ...key, required: false }, ...connection, ...FIELDS_OPTION },
      async run(given) {
        const release = await call<Release | null>(given, path(given));
        const values = shownRelease(release ?? { values: {} }, given['key']);
        if (given['key'] !== undefined && Object.keys(values).length === 0)
          throw new InvalidOptionError('--key', given['key'], 'published');
        return 'fields' in given ? releaseFields(release ?? { values: {} }, given['key']) : values;
      },
    },
    set: {
      summary: 'Publishes one value.',
      options: {
        namespace,
        key,
        value: { value: 'JSON', kind: 'filter', required: true, help: 'its value' },
        share,
        ...said,
        ...connection,
      },
      run: (given, warn) =>
        change(given, warn, '', { values: { [given['key'] ?? '']: jsonOf('--value', given['value']) } }),
    },
    unset: {
      summary: 'Takes a published value away, so that services use their own default.',
      options: { namespace, key, share, ...said, ...connection },
      run: (given, warn) => change(given, warn, '/unset', { keys: [given['key']] }),
    },
    publish: {
      summary:
        'Publishes several values together. Other keys keep theirs.\n' +
        'With --share it is a trial: continue with widen, promote or abort.',
      options: {
        namespace,
        values: { value: 'JSON', kind: 'filter', required: true, help: 'an object, such as {"limit":20}' },
        share,
        ...said,
        ...connection,
      },
      run: (given, warn) => change(given, warn, '', { values: jsonOf('--values', given['values']) }),
    },
    apply: {
      summary:
        'Shows what a file would change, and publishes that with --yes.\nKeys that are not in the file keep their values.',
      options: {
        namespace,
        file: {
          value: 'PATH',
          kind: 'filter',
          required: true,
          help: 'JSON, or YAML if the package yaml is installed',
        },
        key: {
          value: 'KEY',
          kind: 'filter',
          help: 'takes the whole file as the value of this key, such as flags',
        },
        yes: { help: 'publishes the changes' },
        share,
        ...said,
        ...connection,
      },
      run: (given, warn) => apply(given, warn, given['json'] === undefined ? print : () => undefined),
    },
    ...trialCommands,
    rollback: {
      summary: 'Publishes the values of an earlier version as a new one.',
      options: {
        namespace,
        version: { value: 'N', kind: 'filter', required: true, help: 'see history' },
        ...said,
        ...connection,
      },
      run: (given, warn) => change(given, warn, '/rollback', { version: numberOf(given, 'version') }),
    },
    history: {
      summary: 'Lists the versions that are kept, the newest first.',
      options: { namespace, ...connection, ...FIELDS_OPTION },
      async run(given) {
        const releases = await call<readonly Release[]>(given, path(given, '/history'));
        if ('fields' in given)
          return {
            releases: releases.map((one) => {
              const { version, author, at, note } = one;
              return { version, author, at, note, ...releaseFields(one) };
            }),
          };
        return Object.fromEntries(releases.map((one) => [`version ${String(one.version)}`, describe(one)]));
      },
    },
    diff: {
      summary: 'Shows which values differ between two versions.',
      options: {
        namespace,
        from: { value: 'N', kind: 'filter', mayBeEmpty: true, help: 'the one before the newest by default' },
        to: { value: 'N', kind: 'filter', mayBeEmpty: true, help: 'the newest by default' },
        ...connection,
        ...FIELDS_OPTION,
      },
      async run(given) {
        const releases = await call<readonly Release[]>(given, path(given, '/history'));
        const valuesOf = (version: number): Release['values'] => {
          const release = releases.find((one) => one.version === version);
          if (release !== undefined || version === 0) return release ? newestValues(release) : {};
          throw new ConfigError(
            'CONFIG_NO_VERSION',
            `there is no version ${String(version)}, or not any more; history lists them`,
          );
        };
        const to = numberOf(given, 'to') ?? releases[0]?.version ?? 0;
        const current = valuesOf(to);
        const changes = diffValues(valuesOf(numberOf(given, 'from') ?? Math.max(0, to - 1)), current);
        if (!('fields' in given)) return shownChanges(changes);
        return { changes: JSON.parse(JSON.stringify(changes, hideSecret)) as unknown };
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
      options: { ...connection, ...FIELDS_OPTION },
      async run(given) {
        const services = await call<Services>(given, 'naming');
        return 'fields' in given ? services : list(services);
      },
    },
    instances: {
      summary: 'Lists the instances of one service with their ids.',
      options: { service, ...connection },
      async run(given) {
        const all = new Map(Object.entries(await call<Services>(given, 'naming'))).get(
          given['service'] ?? '',
        );
        return Object.fromEntries((all ?? []).map(({ id, address }) => [id, address]));
      },
    },
    evict: {
      summary: 'Takes an instance out of the registry, and keeps its process out.',
      options: {
        service,
        id: { value: 'ID', kind: 'filter', required: true, help: 'see instances' },
        'for-ms': { value: 'N', help: 'how long a process that still runs stays out; an hour by default' },
        ...connection,
      },
      run: (given) =>
        call(given, 'naming/evict', {
          service: given['service'],
          id: given['id'],
          forMs: numberOf(given, 'for-ms'),
        }),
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
  const commands = showingWarnings(configCommands(printerOf(output)), output?.error ?? console.error);
  return runCli('quorate-config', commands, args, output);
}

/** The command `quorate-naming`. Resolves with the exit code. */
export function namingMain(args: readonly string[], output?: CliOutput): Promise<number> {
  return runCli('quorate-naming', namingCommands(printerOf(output)), args, output);
}

function printerOf(output: CliOutput | undefined): (line: string) => void {
  return (line) => (output?.out ?? console.log)(oneLine(line));
}

function path({ namespace: name = '' }: Given, detail = ''): string {
  return `config/${encodeURIComponent(name)}${detail}`;
}

/** Posts a change with the options that all of them have, and shows the new release. */
async function change(given: Given, warn: Warn, detail: string, body: object): Output {
  const part = numberOf(given, 'share');
  const release = await call<Warned<Release>>(given, path(given, detail), {
    note: given['note'],
    ifVersion: numberOf(given, 'if-version'),
    to: part === undefined ? undefined : { share: part },
    ...body,
  });
  release.warnings?.forEach(warn);
  return { version: release.version, ...shownRelease(release) };
}

async function apply(
  given: Given,
  warn: Warn,
  print: (line: string) => void,
): Promise<Readonly<Record<string, unknown>>> {
  const { file = '', key: name } = given;
  const content = await readAppliedFile(file, warn);
  const all =
    name === undefined
      ? byKey(content, await call<readonly string[]>(given, path(given, '/keys')))
      : [[name, content] as const];
  const { changes, warnings, ...seen } = await call<Warned<Preview>>(
    given,
    path(given, '/preview?warnings'),
    {
      values: Object.fromEntries(all),
    },
  );
  warnings?.forEach(warn);
  const diff = shownChanges(changes);
  // A file that is applied at each deployment must not end the trials of the keys that it leaves as they are.
  const trials = await call<readonly Trial[]>(given, path(given, '/trials'));
  for (const [one] of all)
    if (!Object.hasOwn(diff, one) && trialsOf(trials, [one]).length > 0)
      warn(
        `${one} is on trial, and the file does not change its value for everybody, so the trial continues; abort ends it`,
      );
  for (const [one, text] of Object.entries(diff)) print(`${one}: ${text}`);
  const details = given['json'] === undefined ? {} : { changes: diff };
  if (changes.length === 0) return { ...details, published: 'nothing: the file changes no value' };
  if (given['yes'] === undefined)
    return { ...details, published: `nothing yet: repeat with --yes --if-version ${String(seen.ifVersion)}` };
  const values = Object.fromEntries(all.filter(([one]) => Object.hasOwn(diff, one)));
  const { version } = await change(given, warn, '', {
    values,
    ...seen,
    ifVersion: numberOf(given, 'if-version') ?? seen.ifVersion,
  });
  return { ...details, published: `version ${String(version)}` };
}

/** `Number` alone would read an empty text as 0. */
function numberOf(given: Given, option: string): number | undefined {
  const text = given[option];
  if (text === undefined) return undefined;
  if (text.trim() !== '' && Number.isFinite(Number(text))) return Number(text);
  throw new InvalidOptionError(
    `--${option}`,
    text,
    option === 'share' ? 'a number from 0 to 1, such as 0.1' : 'a number',
  );
}

function shownChanges(changes: readonly ValueChange[]): Record<string, string> {
  const text = (value: unknown): string =>
    value === undefined ? '(none)' : JSON.stringify(value, hideSecret);
  return Object.fromEntries(changes.map(({ key: name, from, to }) => [name, `${text(from)} → ${text(to)}`]));
}

function hideSecret(_: string, value: unknown): unknown {
  return typeof value === 'object' && value !== null && '$secret' in value ? '(secret)' : value;
}

function jsonOf(option: string, text = ''): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    // Not with the text, which may be a secret.
    throw new InvalidOptionError(option, '…', 'JSON; a text needs quotes, such as \'"on"\'');
  }
}

function shown(values: Release['values']): Record<string, string> {
  return Object.fromEntries(Object.entries(values).map(([name, value]) => [name, JSON.stringify(value)]));
}

function shownTrials(trials: readonly Trial[]): (readonly [key: string, text: string])[] {
  return trials.flatMap(({ values, to }) =>
    Object.entries(shown(values)).map(
      ([name, value]) => [name, `${value} for ${JSON.stringify(to)}`] as const,
    ),
  );
}

/** The values for everybody, and apart from them those on trial: of all keys, or `only` of one. */
function shownRelease(release: Parameters<typeof rolloutOf>[0], only?: string): Record<string, string> {
  const { stable, trials } = rolloutOf(release);
  const isAsked = ([name]: readonly [string, string]): boolean => only === undefined || name === only;
  return Object.fromEntries([
    ...Object.entries(shown(stable)).filter(isAsked),
    ...shownTrials(trials)
      .filter(isAsked)
      .map(([name, text]) => [`${name} (trial)`, text] as const),
  ]);
}

/** The same as {@link shownRelease}, for programs. */
function releaseFields(release: Parameters<typeof rolloutOf>[0], only?: string): Record<string, unknown> {
  const { stable, trials } = rolloutOf(release);
  const asked = (values: Release['values']): Release['values'] =>
    Object.fromEntries(Object.entries(values).filter(([name]) => only === undefined || name === only));
  return {
    values: asked(stable),
    trials: trials
      .map(({ values, to }) => ({ values: asked(values), to }))
      .filter(({ values }) => Object.keys(values).length > 0),
  };
}

function describe(release: Release): string {
  const { author = 'somebody', note, at } = release;
  const { stable, trials } = rolloutOf(release);
  const parts = [
    JSON.stringify(stable),
    ...trials.map(({ values, to }) => `${JSON.stringify(values)} for ${JSON.stringify(to)}`),
  ];
  const why = note === undefined ? '' : ` (${noteText(note)})`;
  return `${parts.join(', ')} by ${author} at ${new Date(at).toISOString()}${why}`;
}
