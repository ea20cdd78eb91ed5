// Many tests provoke warnings of the process. In the quick tier, only a test that fails shows those that came while it ran.
import { afterAll, afterEach } from 'vitest';

const warnings: Error[] = [];
const keep = (warning: Error): void => void warnings.push(warning);

// Node prints warnings from a listener of this name.
for (const listener of process.listeners('warning'))
  if (listener.name === 'onWarning') process.off('warning', listener);
process.on('warning', keep);

afterEach(({ task }) => {
  for (const warning of warnings.splice(0)) if (task.result?.state === 'fail') console.warn(String(warning));
});
afterAll(() => void process.off('warning', keep));
