// Copies each example out of the repository, installs it, checks its types, and uses it: once without servers, and twice on the same ones.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { claimPorts, isolated } from '@quorate/testing';
import { examples, root } from '../packed.mjs';
import { checkLinks } from './dead-links.mjs';
import { row } from './matrix.mjs';
import { eventually, freshFolder, inProject, install, userEnv } from './project.mjs';

/**
 * `npm start` must print `prints`. An example `needs` the servers of some variables, or `takes` them instead of an embedded default.
 * One that keeps running gets the requests of `use`. `edit` replaces a text in a file of the copy first, as a reader would.
 */
const EXPECTED = {
  'bank-transfer': {
    needs: ['DATABASE_URL', 'MYSQL_URL'],
    prints: /after: (975 .* 1025|950 .* 1050) in MariaDB/,
  },
  'config-center': { prints: /Hello from [abc]\nGood morning from [abc]/ },
  'event-sync': { needs: ['DATABASE_URL', 'MYSQL_URL'], prints: /storefront: the lamp costs 5[01]00/ },
  'existing-service': {
    needs: ['DATABASE_URL'],
    prints: /\/mails .*4900 cents/,
    use: (call) => call(0, 'POST /invoices', { customer: 'ada', cents: 4_900 }),
  },
  'media-server': {
    takes: ['DATABASE_URL'],
    prints: /admin\?token=/,
    async use(call, id) {
      await call(0, 'POST /users/ann/assets', [{ id, content: 'mp4' }]);
      await eventually(async () => assert.match(await call(0, `GET /assets/${id}/progress`), /"completed"/));
    },
  },
  'replicated-inventory': { takes: ['DATABASE_URL'], prints: /(stock-\d has 599[74] apples left\n){3}/ },
  'replicated-kv': {
    prints: /The store is ready/,
    async use(call) {
      await eventually(() => call(0, 'PUT /kv/greeting', { value: 'hello' }));
      assert.match(await eventually(() => call(2, 'GET /kv/greeting')), /hello/);
    },
  },
  'sharded-cache': { prints: /cache-d has [1-9]\d+ entries\n(user:42 on .*: profile 42\n){2}/ },
  shop: {
    takes: ['DATABASE_URL'],
    prints: /The shop is ready/,
    edit: ['src/sql/notification-list.sql', 'recipient,', 'upper(recipient) as recipient,'],
    async use(call, id) {
      const line = { sku: 'kettle', quantity: 1 };
      await call(1, 'POST /stock', { reference: id, ...line });
      await call(2, 'POST /accounts/deposit', { reference: id, account: id, amount: 50_000 });
      await call(0, 'POST /orders', { account: id, email: `${id}@example.org`, lines: [line] });
      await eventually(async () =>
        assert.match(await call(3, 'GET /notifications'), new RegExp(`${id.toUpperCase()}@`)),
      );
    },
  },
  'task-queue': { prints: /task 12: done by w\d, fence \d+/ },
  'three-services': {
    needs: ['DATABASE_URL', 'REDIS_URL'],
    prints: /mail: we have received/,
    async use(call, id) {
      await eventually(() => call(0, 'POST /orders', { id, item: 'lamp', cents: 4_900 }));
      await eventually(async () =>
        assert.match(await call(0, 'GET /orders'), new RegExp(`${id}","status":"invoiced`)),
      );
    },
  },
  trip: { takes: ['DATABASE_URL'], prints: /completed: paid 200[^]*cancelled Milan\n +compensated/ },
};

const SERVERS = {
  DATABASE_URL: () => isolated('postgres'),
  MYSQL_URL: () => isolated('mysql'),
  REDIS_URL: () => isolated('redis', { settings: { appendonly: 'yes' } }),
};
const [port] = await claimPorts(7_100, [1, 2, 3, 4, 5, 6, 7, 8]);
const withoutServers = Object.fromEntries(
  Object.keys(userEnv)
    .filter((name) => name.endsWith('_URL'))
    .map((name) => [name, undefined]),
);

for (const name of examples()) {
  await row(`${name} runs outside the repository`, async () => {
    const expected = EXPECTED[name] ?? assert.fail(`add ${name} to EXPECTED`);
    const { needs, takes = needs } = expected;
    const project = freshFolder();
    await inProject(root, ['npm', 'run', 'example', '--', name, project]);
    const sources = readdirSync(join(project, 'src'), { recursive: true });
    assert.deepEqual(
      sources.filter((file) => /\.gen\.|generated/.test(file)),
      [],
    );
    if (expected.edit) edit(project, ...expected.edit);
    await install(project, '--prefer-offline');
    checkReadme(project);
    await inProject(project, ['npm', 'run', 'check']);

    if (needs === undefined) await start(project, expected, {}, 'embedded');
    else
      await assert.rejects(
        inProject(project, ['npm', 'start'], withoutServers),
        new RegExp(`Start .* set ${needs.join(' and ')}`),
      );
    if (takes === undefined) return;
    // Some examples create databases with fixed names, so each gets private servers.
    const servers = await Promise.all(takes.map((variable) => SERVERS[variable]()));
    try {
      const urls = Object.fromEntries(takes.map((variable, at) => [variable, servers[at].url]));
      for (const id of ['first', 'second']) await start(project, expected, urls, id);
    } finally {
      await Promise.all(servers.map((server) => server.stop()));
    }
  });
}

function edit(project, file, before, after) {
  writeFileSync(join(project, file), readFileSync(join(project, file), 'utf8').replace(before, after));
}

/** The README has a diagram and commands, and names only files and scripts that the copy has. */
function checkReadme(project) {
  const [readme, manifest] = ['README.md', 'package.json'].map((file) =>
    readFileSync(join(project, file), 'utf8'),
  );
  assert.match(readme, /```mermaid[^]*## Try it[^]*```sh/);
  assert.doesNotMatch(readme, /\bdemo\/|npm test| -w /);
  for (const [, script] of readme.matchAll(/npm run ([\w:-]+)/g))
    assert.ok(script in JSON.parse(manifest).scripts, `the copy has no script ${script}`);
  checkLinks(project, ['README.md']);
}

/** Runs `npm start` to its end, or until its requests are through. `id` names what these create. */
async function start(project, { prints, use }, urls, id) {
  const env = { ...userEnv, ...withoutServers, ...urls, PORT: String(port) };
  if (use === undefined) return assert.match(await inProject(project, ['npm', 'start'], env), prints);

  const call = async (service, request, body) => {
    const [method, path] = request.split(' ');
    const headers = { 'content-type': 'application/json', 'idempotency-key': id };
    const answer = await globalThis.fetch(`http://127.0.0.1:${port + service}${path}`, {
      method,
      headers,
      body: JSON.stringify(body),
    });
    const text = await answer.text();
    assert.ok(answer.ok, `${request}: ${text}`);
    return text;
  };
  // It has its own process group, so that it can be stopped as by Ctrl+C.
  const child = spawn('npm', ['start'], {
    cwd: project,
    env,
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const closed = once(child, 'close');
  const stop = () => child.exitCode === null && process.kill(-child.pid, 'SIGINT');
  process.once('exit', stop);
  let output = '';
  child.stdout.on('data', (chunk) => (output += chunk));
  try {
    await eventually(() => child.exitCode ?? assert.match(output, /\. Try/));
    assert.equal(child.exitCode, null, output);
    await use(call, id);
    await eventually(() => assert.match(output, prints));
  } finally {
    process.off('exit', stop);
    stop();
    await closed;
  }
}
