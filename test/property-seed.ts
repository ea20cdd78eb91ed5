// Property tests draw the same cases in every run, so that none fails by chance. `SEED=42` draws others, as each night does.
import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env['SEED'] ?? 1) });
