/** Recognises the statements that begin, end or nest transactions, in any spelling. */

import type { ServerDialect } from '../contract.js';
import { firstWords } from './statements.js';

/** A statement about the transaction itself. */
export interface TransactionControl {
  /** `two-phase` is PREPARE TRANSACTION and all of XA; `settings` is SET TRANSACTION. */
  readonly kind:
    'begin' | 'commit' | 'rollback' | 'two-phase' | 'settings' | 'savepoint' | 'release' | 'rollback-to';
  /** Its first words, in lower case. */
  readonly words: string;
  /** The savepoint, as the server compares names. */
  readonly name?: string;
}

/** Most texts have none of these words, and need no closer look. */
const KEYWORD = /\b(begin|commit|end|abort|rollback|savepoint|release|transaction|xa)\b/i;
/** The body of such a PostgreSQL function has semicolons, and its last statement is END. */
const BEGIN_ATOMIC = /\bbegin\s+atomic\b/i;
/** As in `rollback work to savepoint name`. */
const MOST_WORDS = 8;

/** The statements of `text` that control the transaction, in order. */
export function transactionControl(dialect: ServerDialect, text: string): readonly TransactionControl[] {
  if (!KEYWORD.test(text)) return [];
  const endCommits = dialect === 'postgres' && !BEGIN_ATOMIC.test(text);
  return firstWords(dialect, text, MOST_WORDS).flatMap((given) => {
    const words = given.map((word) => word.toLowerCase());
    const kind = words[0] === 'end' && endCommits ? 'commit' : kindOf(words);
    if (kind === undefined) return [];
    const isNamed = kind === 'savepoint' || kind === 'release' || kind === 'rollback-to';
    return [{ kind, words: words.join(' '), ...(isNamed && { name: nameOf(dialect, given.at(-1) ?? '') }) }];
  });
}

function kindOf([first, second, third]: readonly string[]): TransactionControl['kind'] | undefined {
  switch (first) {
    case 'begin':
      // MariaDB's BEGIN NOT ATOMIC opens a block of statements.
      return second === 'not' && third === 'atomic' ? undefined : 'begin';
    case 'start':
      return second === 'transaction' ? 'begin' : undefined;
    case 'set':
      return second === 'transaction' ? 'settings' : undefined;
    case 'prepare':
      return second === 'transaction' && third !== 'as' && third !== 'from' ? 'two-phase' : undefined;
    case 'xa':
      return second === 'recover' ? undefined : 'two-phase';
    case 'rollback':
      return second === 'to' || third === 'to' ? 'rollback-to' : 'rollback';
    case 'abort':
      return 'rollback';
    case 'commit':
    case 'savepoint':
    case 'release':
      return first;
    default:
      return undefined;
  }
}

function nameOf(dialect: ServerDialect, word: string): string {
  const isQuoted = /^["`]/.test(word);
  const name = isQuoted ? word.slice(1, -1) : word;
  return isQuoted && dialect === 'postgres' ? name : name.toLowerCase();
}
