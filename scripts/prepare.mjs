// For `npm install git+…`, npm clones the repository into its cache, runs `prepare` there, packs that folder and throws it away.
// This turns such a clone into the package `quorate`. Any other checkout is left alone.
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';

const root = join(import.meta.dirname, '..');

if (/[\\/]_cacache[\\/]tmp[\\/]git-clone[^\\/]*$/.test(root)) {
  const { build, bundleInto } = await import('./bundle.mjs');
  build();
  const sources = readdirSync(root).filter((name) => name !== '.git');
  const bundle = mkdtempSync(join(root, '.bundle-'));
  bundleInto(bundle);
  for (const name of sources) rmSync(join(root, name), { recursive: true });
  cpSync(bundle, root, { recursive: true });
  rmSync(bundle, { recursive: true });
}
