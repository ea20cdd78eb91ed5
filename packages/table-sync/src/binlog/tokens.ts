/** Cuts SQL of MySQL and MariaDB into tokens, as far as is needed to find keywords and names. */
import type { TableName } from './entries.js';

/** The settings that change how a text is cut. */
export interface Syntax {
  /** Only MariaDB runs the comments that begin with `M!`. */
  readonly isMariadb: boolean;
  /** `ANSI_QUOTES`: double quotes enclose a name. */
  readonly hasAnsiQuotes: boolean;
  /** Not `NO_BACKSLASH_ESCAPES`. */
  readonly hasEscapes: boolean;
}

/** A `word` may be a keyword, a name or a number. A `broken` token is a quote or a comment without an end. */
export interface Token {
  readonly kind: 'word' | 'name' | 'string' | 'sign' | 'broken' | 'end';
  /** A name has no quotes. */
  readonly text: string;
  /** A word in lower case, or a sign. Otherwise empty. */
  readonly key: string;
}

const END: Token = { kind: 'end', text: '', key: '' };
const BROKEN: Token = { kind: 'broken', text: '', key: '' };
const WORD = /[\w$\u0080-\uffff]+/y;
const EXECUTABLE = /\/\*(M?)!(?:\d{5,6})?/y;

/** The tokens of a text, cut on demand. */
export class Tokens {
  readonly #text: string;
  readonly #syntax: Syntax;
  #at = 0;
  #isInExecutableComment = false;
  #next: Token = END;

  constructor(text: string, syntax: Syntax) {
    this.#text = text;
    this.#syntax = syntax;
    this.#next = this.#cut();
  }

  /** The token that {@link take} returns next. */
  peek(): Token {
    return this.#next;
  }

  /** Whether a further token can be taken. */
  hasMore(): boolean {
    return this.#next !== END && this.#next !== BROKEN;
  }

  take(): Token {
    const token = this.#next;
    if (this.hasMore()) this.#next = this.#cut();
    return token;
  }

  /** Takes the next token if it is one of these keywords or signs. */
  accept(...keys: readonly string[]): boolean {
    if (!keys.includes(this.#next.key)) return false;
    this.take();
    return true;
  }

  /** Takes the tokens up to one of these keywords or signs, and returns it. Undefined if none comes. */
  seek(...keys: readonly string[]): string | undefined {
    while (this.hasMore()) {
      const { key } = this.take();
      if (keys.includes(key)) return key;
    }
    return undefined;
  }

  /** Takes a name. Undefined if something else comes. */
  name(): string | undefined {
    const { kind } = this.#next;
    return kind === 'word' || kind === 'name' ? this.take().text : undefined;
  }

  /** Takes the name of a table, which is in `schema` unless it names its database. */
  table(schema: string): TableName | undefined {
    const first = this.name();
    if (first === undefined) return undefined;
    if (!this.accept('.')) return schema === '' ? undefined : { schema, name: first };
    const name = this.name();
    return name === undefined ? undefined : { schema: first, name };
  }

  #cut(): Token {
    if (!this.#skipBlanks()) return BROKEN;
    const [text, start] = [this.#text, this.#at];
    const first = text[start];
    if (first === undefined) return this.#isInExecutableComment ? BROKEN : END;
    if (first === '`' || first === '"' || first === "'") return this.#quoted(first);
    WORD.lastIndex = start;
    const word = WORD.exec(text)?.[0];
    this.#at += word?.length ?? 1;
    if (word === undefined) return { kind: 'sign', text: first, key: first };
    // Beside a dot, even a reserved word is a name. A dot after a digit belongs to a number.
    const isQualified =
      (text[start - 1] === '.' && !/\d/.test(text[start - 2] ?? '')) ||
      (text[this.#at] === '.' && /[\w$\u0080-\uffff]/.test(text[this.#at + 1] ?? ''));
    if (isQualified || /\W/.test(word)) return { kind: 'name', text: word, key: '' };
    return { kind: 'word', text: word, key: word.toLowerCase() };
  }

  #quoted(quote: string): Token {
    const text = this.#text;
    const isName = quote === '`' || (quote === '"' && this.#syntax.hasAnsiQuotes);
    const hasEscapes = !isName && this.#syntax.hasEscapes;
    for (let at = this.#at + 1; at < text.length; at++) {
      if (text[at] === '\\' && hasEscapes) at++;
      else if (text[at] === quote && text[++at] !== quote) {
        const inner = text.slice(this.#at + 1, at - 1);
        this.#at = at;
        if (!isName) return { kind: 'string', text: inner, key: '' };
        return { kind: 'name', text: inner.replaceAll(quote + quote, quote), key: '' };
      }
    }
    return BROKEN;
  }

  /**
   * Moves past spaces and comments, and returns false if a comment has no end. The text of an executable comment counts whatever its
   * version: a server that skips one logs it as a plain comment.
   */
  #skipBlanks(): boolean {
    const text = this.#text;
    for (;;) {
      const at = this.#at;
      if (text.charCodeAt(at) <= 32) this.#at++;
      else if (text[at] === '#' || (text.startsWith('--', at) && isBlank(text.charCodeAt(at + 2)))) {
        const end = text.indexOf('\n', at);
        this.#at = end < 0 ? text.length : end;
      } else if (this.#isInExecutableComment && text.startsWith('*/', at)) {
        this.#isInExecutableComment = false;
        this.#at += 2;
      } else if (text.startsWith('/*', at)) {
        if (!this.#enterComment()) return false;
      } else return true;
    }
  }

  #enterComment(): boolean {
    EXECUTABLE.lastIndex = this.#at;
    const opening = EXECUTABLE.exec(this.#text);
    if (opening !== null && (opening[1] === '' || this.#syntax.isMariadb)) {
      this.#isInExecutableComment = true;
      this.#at += opening[0].length;
      return true;
    }
    const end = this.#text.indexOf('*/', this.#at + 2);
    this.#at = end + 2;
    return end >= 0;
  }
}

/** A space, a control character, or the end of the text. */
const isBlank = (code: number): boolean => code <= 32 || code === 127 || Number.isNaN(code);
