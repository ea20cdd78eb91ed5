/**
 * Turns the events within a file into entries, and finds where each transaction begins and ends.
 *
 * ```
 * between ── MySQL's GTID ──▶ announced ── BEGIN, XA START ──▶ open
 * between ── MariaDB's GTID ──▶ open, or lone if it is flagged so
 * announced, lone ── any other statement, a payload, an incident ──▶ between
 * open ── Xid, XA_prepare, COMMIT, ROLLBACK ──▶ between
 * ```
 *
 * MySQL's GTID does not tell whether an XA branch follows, so an `announced` transaction has no `begin` entry yet.
 */
import { Cursor, damaged } from './cursor.js';
import { type LogEntry, xidOf } from './entries.js';
import { parseQuery, statementOf } from './query.js';
import { readRows, ROWS_FORMATS, type RowsFormat } from './rows.js';
import { classify, type Effect, WRITE } from './statements.js';
import { TableMaps } from './table-map.js';

const QUERY = 2;
const XID = 16;
const EXECUTE_LOAD_QUERY = 18;
const TABLE_MAP = 19;
const INCIDENT = 26;
const GTID = 33;
const ANONYMOUS_GTID = 34;
const XA_PREPARE = 38;
const TRANSACTION_PAYLOAD = 40;
const TAGGED_GTID = 42;
const CHECKPOINT = 161;
const MARIADB_GTID = 162;
const COMPRESSED_QUERY = 165;
/**
 * The events that change nothing: Intvar, Append_block, Delete_file, Rand, User_var and Begin_load_query, which prepare a statement;
 * Ignorable, Rows_query, Previous_gtids, Transaction_context and View_change; MariaDB's Annotate_rows, Gtid_list and Start_encryption.
 */
const WITHOUT_EFFECT = new Set([5, 9, 11, 13, 14, 17, 28, 29, 35, 36, 37, 160, 163, 164]);

/** Flags of MariaDB's GTID. */
const STANDALONE = 1;
const PREPARED_XA = 64;
/** An event without rows that only ends a statement has such a table id. */
const NO_TABLE = [2 ** 24 - 1, 2 ** 48 - 1];

/** The servers write these statements themselves, and always in this form. */
const XA = /^XA (START|END|COMMIT|ROLLBACK) X'((?:[\da-f]{2})*)',X'((?:[\da-f]{2})*)',(\d+)( ONE PHASE)?$/i;
const MAX_XA_BYTES = 320;

const BEGIN: LogEntry = { kind: 'begin', isBranch: false };
const BEGIN_BRANCH: LogEntry = { kind: 'begin', isBranch: true };
const COMMIT: LogEntry = { kind: 'end', outcome: 'commit' };
/** The entry for an event that changes no row. */
export const IDLE: LogEntry = { kind: 'idle' };

const unreadable = (reason: string): Effect & object => ({ kind: 'unreadable', reason });

/** Passes the entries of each event to `emit`. */
export class Transactions {
  readonly #emit: (entry: LogEntry) => void;
  readonly #maps = new TableMaps();
  #state: 'between' | 'announced' | 'lone' | 'open' = 'between';
  #isMariadb = false;

  constructor(emit: (entry: LogEntry) => void) {
    this.#emit = emit;
  }

  get isBetween(): boolean {
    return this.#state === 'between';
  }

  /** Whether a transaction has begun without an entry so far. */
  get isAnnounced(): boolean {
    return this.#state === 'announced';
  }

  /** Forgets a transaction that the end of a file has cut off. */
  reset(): void {
    this.#state = 'between';
  }

  /** Takes the next event. `body` has neither the header nor the checksum. */
  take(type: number, isIgnorable: boolean, body: Cursor): void {
    switch (type) {
      case GTID:
      case ANONYMOUS_GTID:
      case TAGGED_GTID:
        this.#announce(false);
        break;
      case MARIADB_GTID: {
        body.skip(12);
        const flags = body.uint(1);
        this.#announce(true);
        this.#emit(flags & PREPARED_XA ? BEGIN_BRANCH : BEGIN);
        this.#state = flags & STANDALONE ? 'lone' : 'open';
        break;
      }
      case QUERY:
      case COMPRESSED_QUERY:
        this.#query(body, type === COMPRESSED_QUERY);
        break;
      case TABLE_MAP:
        this.#requireOpen();
        this.#maps.add(body);
        break;
      case XID:
        this.#requireOpen();
        this.#end(COMMIT);
        break;
      case XA_PREPARE:
        this.#requireOpen();
        this.#end(endOfBranch(body));
        break;
      case EXECUTE_LOAD_QUERY:
        this.#statement(WRITE);
        break;
      case TRANSACTION_PAYLOAD:
        this.#statement(unreadable('a transaction was compressed'));
        break;
      case INCIDENT:
        this.#statement(unreadable('the server reported that changes are missing from its log'));
        break;
      case CHECKPOINT:
        if (this.isBetween) this.#emit({ kind: 'checkpoint', file: body.name(body.uint(4)) });
        break;
      default: {
        const format = ROWS_FORMATS.get(type);
        if (format !== undefined) this.#rows(body, format);
        else if (!isIgnorable && !WITHOUT_EFFECT.has(type))
          this.#statement(unreadable(`an event has the unknown type ${type}`));
        else if (this.isBetween) this.#emit(IDLE);
      }
    }
  }

  #announce(isMariadb: boolean): void {
    if (!this.isBetween) {
      this.#statement(unreadable('a transaction has no known end'));
      if (this.#state === 'open') this.#end(COMMIT);
    }
    this.#maps.trim();
    this.#isMariadb = isMariadb;
    this.#state = 'announced';
  }

  /** Emits the `begin`, unless the transaction has one. */
  #begin(entry: LogEntry): void {
    if (this.#state === 'between' || this.#state === 'announced') this.#emit(entry);
  }

  #end(entry: LogEntry): void {
    this.#emit(entry);
    this.#state = 'between';
  }

  #requireOpen(): void {
    if (this.#state !== 'open') throw damaged('a part of a transaction comes without its beginning');
  }

  /** Outside of an open transaction, a statement is a transaction of its own. */
  #statement(effect: Effect): void {
    this.#begin(BEGIN);
    if (effect !== undefined) this.#emit(effect);
    if (this.#state !== 'open') this.#end(COMMIT);
  }

  #query(body: Cursor, isCompressed: boolean): void {
    const query = parseQuery(body, isCompressed);
    const { bytes, at, end } = query.text;
    const text = end - at > MAX_XA_BYTES ? '' : bytes.toString('latin1', at, end);
    if (text === 'BEGIN') {
      this.#begin(BEGIN);
      this.#state = 'open';
    } else if (text === 'COMMIT' || text === 'ROLLBACK') {
      // A transaction that was rolled back is in the log because some of its changes have stayed.
      this.#begin(BEGIN);
      this.#end(COMMIT);
    } else if (!this.#xa(text)) this.#statement(classify(statementOf(query, this.#isMariadb)));
  }

  /** Takes a statement if it is one of XA. */
  #xa(text: string): boolean {
    const [, word, gtrid = '', bqual = '', format, onePhase] = XA.exec(text) ?? [];
    if (word === undefined) return false;
    const verb = word.toUpperCase();
    this.#begin(verb === 'START' ? BEGIN_BRANCH : BEGIN);
    if (verb === 'START' || verb === 'END') this.#state = 'open';
    else if (onePhase !== undefined) this.#end(COMMIT);
    else {
      const xid = xidOf(Number(format), Buffer.from(gtrid, 'hex'), Buffer.from(bqual, 'hex'));
      this.#end({ kind: 'end', outcome: verb === 'COMMIT' ? 'xa commit' : 'xa rollback', xid });
    }
    return true;
  }

  #rows(body: Cursor, format: RowsFormat): void {
    this.#requireOpen();
    const id = body.uint(6);
    const map = this.#maps.get(id);
    if (map === undefined) {
      if (NO_TABLE.includes(id)) return;
      throw damaged('rows come without a description of their table');
    }
    const { bytes, at, end } = body;
    this.#emit({
      kind: 'rows',
      table: map.table,
      read: (layout) => readRows(new Cursor(bytes, at, end), format, map, layout),
    });
  }
}

/** MySQL also logs `xa commit … one phase` as an XA_prepare event. */
function endOfBranch(body: Cursor): LogEntry {
  if (body.uint(1) !== 0) return COMMIT;
  const [format, gtridBytes, bqualBytes] = [body.uint(4), body.uint(4), body.uint(4)];
  if (gtridBytes > 64 || bqualBytes > 64) throw damaged('the id of an XA branch is too long');
  return {
    kind: 'end',
    outcome: 'xa prepare',
    xid: xidOf(format, body.slice(gtridBytes), body.slice(bqualBytes)),
  };
}
