// Properties get the same cases in every run, as simulations do. `SEED` chooses others, and with `SEEDS` they are random.
import * as fc from 'fast-check';

const { SEED, SEEDS } = process.env;
if (SEED !== undefined || SEEDS === undefined) fc.configureGlobal({ seed: Number(SEED ?? 1) });
