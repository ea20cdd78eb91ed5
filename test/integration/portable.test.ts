// @tier slow
import { join } from 'node:path';
import { chromiumPath } from '@quorate/testing';
import { chromium } from 'playwright-core';
import { build, type Rolldown } from 'vite';
import { expect, it, onTestFinished } from 'vitest';
import { results } from './portable.fixture.js';

it('the browser-safe packages give the same results in Chromium as in Node, without polyfills', async () => {
  const [bundle] = (await build({
    configFile: false,
    logLevel: 'warn',
    resolve: { conditions: ['@quorate/source', 'browser'] },
    build: {
      write: false,
      lib: { entry: join(import.meta.dirname, 'portable.fixture.ts'), formats: ['iife'], name: 'portable' },
    },
    plugins: [
      {
        name: 'no modules of Node',
        enforce: 'pre',
        resolveId(id, importer) {
          expect(id, importer).not.toMatch(/^node:/);
        },
      },
    ],
  })) as [Rolldown.RolldownOutput];
  const browser = await chromium.launch({ executablePath: await chromiumPath() });
  onTestFinished(() => browser.close());
  const page = await browser.newPage();
  const seen: unknown = await page.evaluate(`${bundle.output[0].code}; portable.results()`);
  expect(seen).toEqual(await results());
  expect(JSON.stringify(seen).match(/write 1 is committed/g)).toHaveLength(3);
});
