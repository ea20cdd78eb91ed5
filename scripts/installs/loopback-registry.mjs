// A registry inside this process, and package managers that use it.
//
// Nothing here can publish elsewhere. The address comes from the listening socket, and from no setting. The registry has no
// uplink. The npm that publishes inherits no variable, configuration file or login, and a manifest may not name a registry.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { run } from '../packed.mjs';
import { inProject, install, newProject } from './project.mjs';

const TOOLS = ['verdaccio@6.10.4', 'pnpm@12.31.0'];

/** Installs Verdaccio and pnpm into a temporary folder, and starts the registry on a free port. */
export async function startRegistry() {
  const home = newProject();
  await install(home, '--prefer-offline', ...TOOLS);
  const { runServer } = createRequire(join(home, 'package.json'))('verdaccio');
  const config = join(home, 'verdaccio.yaml');
  const settings = {
    storage: join(home, 'storage'),
    auth: { htpasswd: { file: join(home, 'users') } },
    uplinks: {},
    packages: { '**': { access: '$all', publish: '$all' } },
    web: { enable: false },
    log: { type: 'stdout', level: 'fatal' },
  };
  writeFileSync(config, JSON.stringify(settings));
  const server = await runServer(config);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const host = `127.0.0.1:${server.address().port}`;
  const url = `http://${host}/`;

  // npm refuses to publish without a token, although this registry asks for none.
  writeFileSync(join(home, 'user.npmrc'), `//${host}/:_authToken=none\n`);
  const isolatedNpm = (...args) =>
    run('npm', [...args, `--registry=${url}`, `--@quorate:registry=${url}`], {
      cwd: home,
      env: {
        PATH: process.env.PATH,
        HOME: home,
        npm_config_userconfig: join(home, 'user.npmrc'),
        npm_config_globalconfig: join(home, 'global.npmrc'),
        npm_config_ignore_scripts: 'true',
        npm_config_update_notifier: 'false',
      },
    });
  const managers = {
    npm: ['npm', `--cache=${join(home, 'cache')}`],
    pnpm: [
      join(home, 'node_modules/.bin/pnpm'),
      // If a shared store has a tarball already, pnpm writes a lock file without its hash, and then refuses that file.
      '--store-dir=.store',
      `--cache-dir=${join(home, 'cache')}`,
      // Otherwise pnpm only warns of a peer outside its range.
      '--config.strict-peer-dependencies=true',
    ],
  };
  /** Only our scope comes from this registry. Libraries come from the usual one. */
  const scope = `@quorate:registry=${url}`;

  return {
    scope,

    /** Publishes the package in a folder. */
    async publish(folder) {
      const { name, publishConfig } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
      assert.match(name, /^(quorate$|@quorate\/)/);
      assert.deepEqual(
        publishConfig,
        { access: 'public' },
        `the publishConfig of ${name} could lead elsewhere`,
      );
      assert.ok(server.listening, 'the registry has stopped');
      await isolatedNpm('publish', folder);
    },

    /** What to install for a version of a package. `quorate` is outside the scope, so it goes by its address. */
    specOf: ({ name, version }) =>
      name === 'quorate' ? `${url}quorate/-/quorate-${version}.tgz` : `${name}@${version}`,

    /** An empty project, with functions that run a command of `npm` or `pnpm` there, and that add packages. */
    project(manager) {
      const folder = newProject();
      const lines = [scope, 'ignore-scripts=true', 'audit=false', 'fund=false', 'update-notifier=false'];
      writeFileSync(join(folder, '.npmrc'), lines.join('\n'));
      const command = (...args) => inProject(folder, [...managers[manager], ...args]);
      return { folder, command, add: (...specs) => command('add', ...specs) };
    },

    close() {
      server.close();
      server.closeAllConnections();
    },
  };
}
