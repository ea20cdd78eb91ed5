// Runs each `npx --no-install quorate …` of the manual against the tarball.
//
// Addresses are replaced by servers of this script. A command may fail for want of the manual's files, tables or keys. It must not
// be refused: as an unknown program or command, for its flags, or because a module is missing from the tarball.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { freshDatabase, isolated } from '@quorate/testing';
import { pages, root } from '../../docs/.vitepress/pages.mjs';
import { row } from './matrix.mjs';
import { inProject, install, newProject, tarball, userEnv } from './project.mjs';

/** A command that still runs after this time, such as `inspect`, has taken its arguments. */
const ENDLESS_MS = 30_000;
const REFUSED = /there is no command|INVALID_OPTION|DRIVER_MISSING|Cannot find package/;
/** The simulator takes a missing scenario for a wrong argument. */
const LACKS_SCENARIO = /^no scenarios? (found|is called)/;

/** The commands in blocks as they are. Those within a sentence may have placeholders, so only their help is asked for. */
function commandsOf(markdown) {
  const joined = markdown.replaceAll(/\\\n */g, '');
  const whole = [...joined.matchAll(/^npx --no-install (quorate.*?) *(?:[#>].*)?$/gm)].map(
    ([, line]) => line,
  );
  const named = [...markdown.matchAll(/`npx --no-install (quorate[a-z-]*(?: [a-z][a-z-]*)*)/g)].map(
    ([, words]) => `${words} --help`,
  );
  return [...whole, ...named];
}

const project = newProject({ type: 'module' });
await install(project, await tarball(), 'pg@8', 'mysql2@3', 'ioredis@6', 'amqplib@2', 'better-sqlite3@13');

const [postgres, redis, rabbitmq, mysql] = await Promise.all([
  isolated('postgres'),
  isolated('redis'),
  isolated('rabbitmq'),
  freshDatabase('mysql'),
]);
const config = createServer((_, response) => response.writeHead(503).end()).listen(0, '127.0.0.1');
await once(config, 'listening');
const standIn = `127.0.0.1:${config.address().port}`;
const env = {
  DATABASE_URL: postgres.url,
  QUORATE_CONFIG_URL: `http://${standIn}`,
  QUORATE_CONFIG_TOKEN: 'ada.token',
  OWN_SERVERS: [standIn, ...[postgres, redis, rabbitmq, mysql].map(({ url }) => new URL(url).host)].join(','),
  NODE_OPTIONS: `--import ${import.meta.resolve('./programs/own-servers.mjs')}`,
};
const PLACES = {
  postgres: postgres.url,
  mysql: mysql.url,
  redis: redis.url,
  amqp: rabbitmq.url,
  s3: join(project, 'backups'),
};

function argumentsOf(command) {
  return command
    .replace(/--nodes \S+/, `--nodes stock-1=${standIn}`)
    .replaceAll(/(\w+):\/\/[^\s,]*/g, (address, scheme) => {
      if (PLACES[scheme] === undefined) throw new Error(`this check has no server for ${address}`);
      return PLACES[scheme];
    })
    .replaceAll(/"?\$DATABASE_URL"?/g, postgres.url)
    .split(/ +/);
}

async function tryCommand(command) {
  const [program, ...args] = argumentsOf(command);
  const child = spawn(join(project, 'node_modules/.bin', program), args, {
    cwd: project,
    env: { ...userEnv, ...env },
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: ENDLESS_MS,
    killSignal: 'SIGKILL',
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => (output += text));
  const [code] = await once(child, 'close');
  const isRefused =
    (code === 2 && !LACKS_SCENARIO.test(output)) ||
    REFUSED.test(output) ||
    (code !== 0 && args.includes('--help'));
  const outcome = `${code ?? 'ended by this check'}: ${output.trim().split('\n')[0]}`;
  if (isRefused) throw new Error(outcome);
  if (code !== 0) console.log(`      ${outcome}`);
}

try {
  await inProject(project, ['npx', '--offline', '--no-install', 'quorate', 'migrate'], {
    DATABASE_URL: postgres.url,
  });
  for (const command of new Set(pages.flatMap((page) => commandsOf(readFileSync(root + page, 'utf8')))))
    await row(command, () => tryCommand(command));
} finally {
  config.close();
  await Promise.all([postgres.stop(), redis.stop(), rabbitmq.stop(), mysql.drop()]);
}
