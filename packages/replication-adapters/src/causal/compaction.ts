import type { Dot, VersionVector } from '@quorate/logical-clocks';
import { type CausalChange, dotOf } from '../core/causal.js';
import { forgetting } from '../data/own-log.js';
import { EPOCH } from '../log/disk.js';
import type { OpenStore } from '../history/supervisor.js';
import type { CausalNotes } from '../log/notes.js';
import type { Entry } from '../store.js';

/** The state of the node whose log is compacted. */
export interface CompactedNode {
  applied(): VersionVector;
  notes(): CausalNotes;
  /** Runs `work` between two writes of the node. */
  inTurn(work: () => Promise<void>): Promise<void>;
}

/** Deletions that every member had when a sweep was announced, and all changes that the members had then. */
interface Announced {
  readonly sweep: number;
  readonly deletions: readonly (readonly [string, Dot])[];
  readonly before: readonly VersionVector[];
}

/**
 * Forgets replaced changes that every member has, and deletions that are causally stable: every member has applied them,
 * and this node has everything that the members did before. No older change of the key can arrive any more, except from
 * a store that is set back. So a deletion is announced in one compaction, and forgotten in the next.
 */
export class Compaction {
  /** Deletions that some member may not know yet. */
  readonly #deletions = new Map<string, Dot>();
  /** How far each other member is in this log, and what it has applied. */
  readonly #progress = new Map<string, { readonly after: number; readonly applied: VersionVector }>();
  #announced: Announced | undefined;
  #isRunning = false;
  /** The end of the log at the last run. */
  #lastRunAt = 0;
  /** The end of the last compaction that has begun, which the notes may not have yet. */
  #target = 0;

  constructor(
    private readonly parts: OpenStore & { readonly keepEntries: number },
    private readonly node: CompactedNode,
  ) {}

  /** Notes the newest change of a key; undefined if the key is forgotten. */
  stored(key: string, change: CausalChange | undefined): void {
    if (change === undefined || change.value !== undefined) this.#deletions.delete(key);
    else this.#deletions.set(key, dotOf(change));
  }

  /** Notes that the log was emptied. */
  clear(): void {
    this.#deletions.clear();
  }

  /** Notes how far a member is. */
  reached(member: string, after: number, applied: VersionVector): void {
    this.#progress.set(member, { after, applied });
  }

  /**
   * Reads a page for a member, and empties the entries of keys that a running or interrupted compaction may remove altogether.
   * A new disk could otherwise copy such a value, and miss its deletion. Later compactions stop at the member's position.
   */
  async withoutForgotten<Page extends { readonly entries: readonly Entry[] }>(
    read: () => Promise<Page>,
  ): Promise<Page> {
    const { log } = this.parts;
    const to = Math.max(this.#target, log.notes.compacted);
    if (log.notes.reaped >= to) return read();
    const page = await read();
    const keys = new Set(page.entries.flatMap(({ key, seq }) => (key !== '' && seq <= to ? key : [])));
    const forgotten = new Set<string>();
    await Promise.all(
      [...keys].map(async (key) => {
        const newest = await log.get(key);
        if (newest === undefined || (newest.value === undefined && newest.seq <= to)) forgotten.add(key);
      }),
    );
    const entries = page.entries.map((entry) =>
      forgotten.has(entry.key) ? { ...entry, value: undefined } : entry,
    );
    return { ...page, entries };
  }

  /** Compacts the log if it is due. */
  async run(): Promise<void> {
    const { log, keepEntries } = this.parts;
    if (this.#isRunning || log.last.seq - log.notes.compacted <= 2 * keepEntries) return;
    const { others, change } = this.parts.membership.roster;
    for (const id of this.#progress.keys()) if (!others.includes(id)) this.#progress.delete(id);
    if (this.#progress.size < others.length || change !== undefined) return;
    this.#isRunning = true;
    try {
      // While a member is away, compaction stays due. The members need not be asked after each change.
      if (log.last.seq - this.#lastRunAt >= keepEntries) {
        this.#lastRunAt = log.last.seq;
        await this.#forgetAnnounced();
        await this.#announceStable();
      }
      const to = Math.min(
        log.last.seq - keepEntries,
        ...[...this.#progress.values()].map(({ after }) => after),
      );
      if (to <= log.notes.compacted) return;
      this.#target = to;
      await log.compact(to, to);
    } finally {
      this.#isRunning = false;
    }
  }

  async #announceStable(): Promise<void> {
    const members = [...this.#progress.values()];
    if (this.#announced !== undefined) return;
    const deletions = [...this.#deletions].filter(([, dot]) =>
      members.every(({ applied }) => applied.covers(dot)),
    );
    const sweep = deletions.length === 0 ? undefined : await this.parts.membership.announceSweep();
    if (sweep !== undefined)
      this.#announced = { sweep, deletions, before: members.map(({ applied }) => applied) };
  }

  async #forgetAnnounced(): Promise<void> {
    const { log, membership } = this.parts;
    const announced = this.#announced;
    if (announced?.before.every((applied) => this.node.applied().descends(applied)) !== true) return;
    if (!(await membership.finishSweep(announced.sweep))) return;
    await this.node.inTurn(async () => {
      const keys = announced.deletions
        .filter(([key, dot]) => this.#deletions.get(key) === dot)
        .map(([key]) => key);
      const forgotten = keys.map((key) => ({ atMs: 0, key, value: undefined }));
      if (keys.length > 0)
        await log.extend(EPOCH, forgotten, { causal: this.node.notes(), ...(await forgetting(log, keys)) });
      for (const key of keys) this.#deletions.delete(key);
    });
    this.#announced = undefined;
  }
}
