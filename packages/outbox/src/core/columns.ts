/** Rows in aligned columns under their names, one row on each line. */
export function columns<Name extends string>(
  rows: readonly Readonly<Partial<Record<NoInfer<Name>, string | number | null | undefined>>>[],
  names: readonly Name[],
): string {
  const padded = names.map((name) => {
    const cells = [
      name.toUpperCase(),
      ...rows.map((row) => String(row[name] ?? '').replace(/\p{Cc}+/gu, ' ')),
    ];
    const width = Math.max(...cells.map(({ length }) => length));
    return cells.map((cell) => cell.padEnd(width));
  });
  const line = (index: number): string => padded.map((cells) => cells[index]).join('  ');
  return Array.from({ length: 1 + rows.length }, (_, index) => line(index).trimEnd()).join('\n');
}
