// Replaces `quorate()` in a code block with the parts that the block uses. It relies on Prettier's layout of the block.

/** Captures the variable, the type argument and the options. */
const SETUP = /^(?:const (\w+) = )?await quorate(<\w+>)?\(\{( .* |\n(?: .*\n)+)\}\);$/gm;
const KNOWN_OPTIONS = ['db', 'schema', 'service', 'tasks', 'sagas', 'events', 'relay', 'jobs'];

/** The names that a rewritten block may need, by module. */
export const PART_IMPORTS = {
  '@quorate/sql': ['migrate'],
  '@quorate/sql/pg': ['pgDatabase'],
  '@quorate/tcc-saga': [
    'barrierSchema',
    'createCoordinator',
    'serveParticipant',
    'taskClient',
    'tccSagaSchema',
  ],
  '@quorate/outbox': ['createOutbox', 'createRelay', 'createScheduler', 'outboxSchema'],
  '@quorate/distributed-lock': ['createLocks'],
  '@quorate/distributed-lock/cron': ['once'],
  '@quorate/distributed-lock/postgres': ['leaseRowBackend', 'lockSchema'],
  '@quorate/mongodb': ['mongoLocks'],
};

/** The block without `quorate()`, with its imports unchanged. Undefined if it uses something that only `quorate()` has. */
export function withParts(block) {
  let code = block;
  for (const [call, variable = 'q', types = '', text] of block.matchAll(SETUP)) {
    const options = optionsIn(text);
    if (Object.keys(options).some((option) => !KNOWN_OPTIONS.includes(option))) return undefined;

    const use = new RegExp(`\\b${variable}\\.(\\w+\\(?)`, 'g');
    const used = new Set([...block.matchAll(use)].map(([, member]) => member));
    // In a block with several services, `web.db` becomes `webDb`.
    const nameOf = (part) => (variable === 'q' ? part : variable + part[0].toUpperCase() + part.slice(1));
    const service = { block, options, types, used, nameOf, isMongo: block.includes('mongoDatabase(') };
    const parts = partsOf(service);
    const members = membersOf(parts, nameOf);
    if (!members['close(']) code = code.replace(`await ${variable}.close();\n`, '');
    code = code
      .replace(call, () => setupOf(parts, service))
      .replaceAll(use, (old, member) => members[member] ?? old);
    if (new RegExp(`\\b${variable}\\.\\w`).test(code)) return undefined;
  }
  return code === block || /\bq\b|\bquorate[(<]/.test(code) ? undefined : code;
}

/** The source text of each option's value. */
function optionsIn(text) {
  const entries = text
    .trim()
    .replace(/,$/, '')
    .split(text.includes('\n') ? /,\n {2}(?=\w)/ : /, (?=\w+:)/);
  return Object.fromEntries(
    entries.map((entry) => {
      const [name, value = name] = entry.split(/: ([^]*)/);
      return [name, value];
    }),
  );
}

function partsOf({ block, options, types, used, nameOf, isMongo }) {
  const { schema, service, tasks, sagas, events, relay, jobs } = options;
  const db = nameOf('db');
  const parts = [];
  if (tasks || sagas || used.has('coordinator') || used.has('task(')) {
    const definitions = tasks && sagas ? `[...${tasks}, ...${sagas}]` : (tasks ?? sagas);
    const create = `createCoordinator(${literalOf({ db, service, definitions })})`;
    parts.push({ name: 'coordinator', tables: 'tccSagaSchema', create, starts: true });
  }
  if (used.has('participant(') || /barrier\(|twoPhaseMessage/.test(block))
    parts.push({ tables: 'barrierSchema' });
  if (used.has('locks') || used.has('once(')) {
    const create = `createLocks(${isMongo ? 'mongoLocks' : 'leaseRowBackend'}(${db}))`;
    parts.push({ name: 'locks', tables: 'lockSchema', create });
  }
  if (used.has('outbox')) {
    const create = `createOutbox${types}(${schema ? literalOf({ schema }) : ''})`;
    parts.push({ name: 'outbox', tables: 'outboxSchema', create });
  }
  if (events) {
    // Only `quorate()` passes its database on to a sender of webhooks.
    const publish = events.replace(/sendWebhooks\(\{(\s+)/, `$&${propertyOf('db', db)},$1`);
    const more = relay && optionsIn(relay.slice(1, -1));
    const create = `createRelay${types}(${literalOf({ db, publish, ...more })})`;
    parts.push({ name: 'relay', tables: 'outboxSchema', create, starts: true });
  }
  if (jobs) {
    // The jobs of a scheduler hold no lock.
    const create = `createScheduler(${literalOf({ db, jobs: jobs.replaceAll('_lease, ', '') })})`;
    parts.push({ name: 'jobs', tables: 'outboxSchema', create, starts: true });
  }
  return parts;
}

function setupOf(parts, { options, nameOf, isMongo }) {
  const db = nameOf('db');
  const inSchema = options.schema ? `, { schema: ${options.schema} }` : '';
  const database = isMongo ? options.db : `pgDatabase(${options.db}${inSchema})`;
  const lines = database === db ? [] : [`const ${db} = ${database};`];
  if (!isMongo) lines.push(...new Set(parts.map(({ tables }) => `await migrate(${db}, ${tables});`)));
  for (const { name, create, starts } of parts) {
    if (create) lines.push(`const ${nameOf(name)} = ${create};`);
    if (starts) lines.push(`await ${nameOf(name)}.start();`);
  }
  return lines.join('\n');
}

/** The replacement for each member of `q`. A method's key ends with its parenthesis. */
function membersOf(parts, nameOf) {
  const names = parts.flatMap(({ name }) => name ?? []);
  const running = names.filter((name) => name !== 'outbox').map(nameOf);
  if (running.length > 1) return {};
  return {
    ...Object.fromEntries(['db', ...names].map((name) => [name, nameOf(name)])),
    ...(running[0] && { 'drain(': `${running[0]}.drain(`, 'close(': `${running[0]}.close(` }),
    'task(': `taskClient(${nameOf('coordinator')}, `,
    'participant(': `serveParticipant(${nameOf('db')}, `,
    'once(': `once(${nameOf('locks')}, `,
  };
}

function literalOf(values) {
  const properties = Object.entries(values)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => propertyOf(name, value));
  const line = properties.join(', ');
  return line.length <= 35 ? `{ ${line} }` : `{\n  ${properties.join(',\n  ')},\n}`;
}

function propertyOf(name, value) {
  return name === value ? name : `${name}: ${value}`;
}
