// Rewrites the commands of a packed page, so that they run with the packages that its reader has installed.
import { manifestOf, withDependencies } from '../packed.mjs';

/**
 * The commands of `quorate` that a small package has too. `as` replaces `quorate` and its next word.
 * An entry with `only` applies to those subcommands, and comes before the entry for the others.
 */
export const SMALL_COMMANDS = [
  { word: 'outbox', only: ['lag', 'dead', 'redrive', 'retire'], as: 'quorate-brokers', owner: 'brokers' },
  { word: 'outbox', as: 'quorate-events', owner: 'outbox' },
  { word: 'job', as: 'quorate-events job', owner: 'outbox' },
  { word: 'saga', as: 'quorate-saga', owner: 'tcc-saga' },
  { word: 'task', as: 'quorate-saga task', owner: 'tcc-saga' },
  { word: 'sync', as: 'quorate-tables sync', owner: 'table-sync' },
  { word: 'atomic', as: 'quorate-atomic', owner: 'atomic-commit' },
  { word: 'config', as: 'quorate-config', owner: 'config-and-naming' },
  { word: 'naming', as: 'quorate-naming', owner: 'config-and-naming' },
  { word: 'log', as: 'quorate-log', owner: 'replicated-log' },
  { word: 'replay', as: 'quorate-replay', owner: 'flight-recorder' },
  { word: 'simulate', as: 'quorate-simulate', owner: 'simulator' },
];

/** Captures the two words after `quorate`, but consumes only the first. */
const COMMAND = /(?<=`|npx --no-install\s)quorate\s+([a-z]+)(?=(?:\s+([a-z]+))?)/g;

/** A page for a reader who has installed only the package `name`, and notes that say where to get the commands that this install lacks. */
export function withCommandsFor(name, page) {
  if (name === 'quorate') return { text: page, notes: [] };

  const installed = withDependencies([name]);
  const lacking = new Map();
  const text = page.replaceAll(COMMAND, (_, word, next) => {
    // Only the program `quorate` can open a MongoDB.
    const small = name === 'mongodb' ? undefined : smallCommand(word, next);
    const { as, owner } = small ?? { as: `quorate ${word}`, owner: 'quorate' };
    if (!installed.includes(owner)) lacking.set(owner, new Set(lacking.get(owner)).add(`\`${as}\``));
    return as;
  });
  const notes = [...lacking].map(
    ([owner, commands]) =>
      `_To run ${new Intl.ListFormat('en-GB', { type: 'disjunction' }).format(commands)}, install the package \`${manifestOf(owner).name}\`._`,
  );
  return { text, notes };
}

function smallCommand(word, next) {
  return SMALL_COMMANDS.find((one) => one.word === word && (one.only?.includes(next) ?? true));
}
