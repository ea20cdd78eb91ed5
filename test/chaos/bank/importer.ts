// A further process, whose only task kills it each time. Another task waits behind that one.
import * as toolkit from 'quorate';
import type { Books } from './books.js';
import { die, sleep, tell, warn, witness } from './process.js';

/** Works until both tasks have ended, and reports how. */
export async function runImporter({ db }: Books): Promise<void> {
  const importFile = toolkit.defineTask('import', (file: string) => (file === 'huge' ? die() : undefined), {
    limit: { total: 1 },
  });
  tell({ kind: 'ready' });
  let q: toolkit.Quorate | undefined;
  for (;;) {
    try {
      const imports = (q ??= await toolkit.quorate({ db, tasks: [importFile] })).task(importFile);
      // A fail-over may have taken them back.
      if ((await imports.count()) === 0)
        await imports.beginMany(['huge', 'small'].map((input) => ({ id: `import/${input}`, input })));
      const ended = await imports.list({ status: ['completed', 'failed', 'cancelled'] });
      if (ended.length >= 2) {
        for (const { input, status } of ended) witness('import_end', { name: input, status });
        tell({ kind: 'resting' });
        return;
      }
    } catch (error) {
      warn(error, 'the importer failed: ');
    }
    await sleep(2_000);
  }
}
