// The drills of changed pages, for `npm test -- --changed`. Most drills are in the tier `night`, so that run can only name them.
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

/** The files that the pages among `changed` name in their `<!-- drill: FILE -->` comments. */
export function drillsOf(root, changed) {
  const drills = changed
    .filter((file) => file.endsWith('.md') && existsSync(join(root, file)))
    .flatMap((page) => [...readFileSync(join(root, page), 'utf8').matchAll(/^<!-- drill: (\S+) -->$/gm)]);
  return [...new Set(drills.map(([, file]) => file))].sort();
}

/** The text that names these drills, with the command that runs them. Empty if there are none. */
export function drillNotice(drills) {
  if (drills.length === 0) return '';
  const tests = drills.filter((file) => file.endsWith('.test.ts'));
  const others = drills.filter((file) => !tests.includes(file));
  return [
    'The changed pages have drills. This run leaves out those of the tier night, so run them yourself:',
    ...(tests.length > 0 ? [`  TEST_TIER=night npm test -- ${tests.join(' ')}`] : []),
    ...others.map((file) => `  ${file}: see "Drills of procedures" in docs/internals/testing.md`),
  ].join('\n');
}
