// Jars from Maven Central, kept in the user's cache.
import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, rename, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { Supervisor } from './supervised.js';

const COPY = 'org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies';

/** The class path of artifacts (`group:name:version`) and their dependencies. Only the first call on a machine needs Maven. */
export async function mavenClassPath(artifacts: readonly string[]): Promise<string> {
  const cache = join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'quorate');
  const jars = join(
    cache,
    `jars-${createHash('sha256').update(artifacts.join()).digest('hex').slice(0, 12)}`,
  );
  if (!existsSync(jars)) {
    console.error(`[services] taking ${artifacts.join(', ')} from Maven Central ...`);
    await mkdir(cache, { recursive: true });
    const supervisor = Supervisor.shared();
    const cwd = await supervisor.folder('maven-', undefined, cache);
    await writeFile(join(cwd, 'pom.xml'), pomOf(artifacts));
    await supervisor.run({ command: 'mvn', args: ['--batch-mode', '--quiet', COPY], cwd });
    await rename(join(cwd, 'target/dependency'), jars).catch((error: unknown) => {
      // Another process may have been faster.
      if (!existsSync(jars)) throw error;
    });
  }
  return join(jars, '*');
}

function pomOf(artifacts: readonly string[]): string {
  const coordinates = (artifact: string): string =>
    artifact.replace(
      /(.+):(.+):(.+)/,
      '<groupId>$1</groupId><artifactId>$2</artifactId><version>$3</version>',
    );
  const dependencies = artifacts.map((one) => `<dependency>${coordinates(one)}</dependency>`).join('');
  return `<project><modelVersion>4.0.0</modelVersion>${coordinates('quorate:jars:0')}<dependencies>${dependencies}</dependencies></project>`;
}
