/** Damages files of backups, and tells by their names alone which backups do not need them. */
import type { BackupPoint } from '@quorate/replication-adapters/backup';

export class DamagedFiles {
  readonly #damaged = new Set<string>();

  constructor(
    private readonly files: Map<string, Uint8Array>,
    private readonly random: () => number,
  ) {}

  /** Cuts a file short, empties it, flips a bit in it or removes it. Returns its name. */
  damageOne(): string | undefined {
    const below = (limit: number): number => Math.floor(this.random() * limit);
    const [name, bytes] = [...this.files][below(this.files.size)] ?? [];
    if (name === undefined || bytes === undefined) return undefined;
    const at = below(bytes.length);
    const flipped = bytes.map((byte, index) => (index === at ? byte ^ (1 << below(8)) : byte));
    // Without its point, a backup looks like one that never ended.
    const damaged = [bytes.slice(0, at), new Uint8Array(), flipped][below(name.endsWith('.point') ? 3 : 4)];
    if (damaged === undefined) this.files.delete(name);
    else this.files.set(name, damaged);
    this.#damaged.add(name);
    return name;
  }

  /** Whether a series that is not pruned has a damaged file; with `onlyLast`, whether the last finished one has. */
  hasAny({ onlyLast }: { readonly onlyLast: boolean }): boolean {
    const points = [...this.files.keys()].filter((name) => name.endsWith('.point')).sort();
    const series = points.slice(onlyLast ? -1 : 0).map((name) => partsOf(name).series);
    return [...this.#damaged].some((name) => series.includes(partsOf(name).series));
  }

  /** Only a point says to which group a storage belongs. */
  hasReadablePoint(): boolean {
    return [...this.files.keys()].some((name) => name.endsWith('.point') && !this.#damaged.has(name));
  }

  /** Whether a backup is not pruned, and needs no damaged file. */
  isWhole({ series, position }: BackupPoint): boolean {
    const end = seqOf(position);
    const isNeeded = (file: ReturnType<typeof partsOf>): boolean =>
      file.series === series &&
      (file.ending === 'chunk' ? file.seq < end : file.ending === 'point' && file.seq === end);
    return this.seriesEndingAt(position).includes(series) && ![...this.#damaged].map(partsOf).some(isNeeded);
  }

  /** The series that have a backup at the place of a position. */
  seriesEndingAt(position: string): string[] {
    return [...this.files.keys()]
      .map(partsOf)
      .filter(({ seq, ending }) => ending === 'point' && seq === seqOf(position))
      .map(({ series }) => series);
  }
}

const seqOf = (position: string): number => Number(/\d+$/.exec(position)?.[0]);

function partsOf(name: string): { series: string; seq: number; ending: string } {
  const [, series = '', seq, ending = ''] = /^(.*)\/(\d+)\.(\w+)$/.exec(name) ?? [];
  return { series, seq: Number(seq), ending };
}
