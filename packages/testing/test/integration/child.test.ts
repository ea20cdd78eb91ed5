// @tier slow
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { compiled } from '@quorate/testing';
import { expect, test } from 'vitest';

test.each(['before', 'after'])(
  'a child ends with a parent that leaves %s the child listens',
  async (when) => {
    const child = fork(await compiled(join(import.meta.dirname, 'child.fixture.ts')), [when], {
      execArgv: [],
    });
    await once(child, 'message');
    child.disconnect();
    expect(await once(child, 'exit')).toEqual([7, null]);
  },
);
