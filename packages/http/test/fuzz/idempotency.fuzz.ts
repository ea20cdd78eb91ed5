// npm run fuzz -- idempotency --seed 1 --runs 100 --dialect sqlite|postgres|mysql
import { parseArgs } from 'node:util';
import { choiceOption } from '@quorate/runtime';
import { DIALECTS, openDatabase } from '../databases.js';
import { idempotencyTrial } from './idempotency-trial.js';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    runs: { type: 'string', default: '100' },
    dialect: { type: 'string', default: 'sqlite' },
  },
});
await using opened = await openDatabase(choiceOption('--dialect', values.dialect, DIALECTS));
const sums: Record<string, number> = {};
for (let seed = Number(values.seed); seed < Number(values.seed) + Number(values.runs); seed++)
  for (const [name, count] of Object.entries(await idempotencyTrial(opened.db, seed)))
    sums[name] = (sums[name] ?? 0) + count;
console.log(`${values.runs} runs from seed ${values.seed} passed`, sums);
