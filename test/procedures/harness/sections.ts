// Reads the sections of the manual. An address is a page from the root, with or without an anchor: `docs/brokers/changes.md#retire-a-topic`.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export const root = join(import.meta.dirname, '../../..');

export interface Section {
  readonly address: string;
  readonly level: number;
  /** Up to the next heading of any level. */
  readonly text: string;
}

/** The first section is the one under the title, and has the page itself as its address. */
export function sectionsOf(page: string, markdown = readFileSync(join(root, page), 'utf8')): Section[] {
  const sections = [{ address: page, level: 1, text: '' }];
  let isCode = false;
  for (const line of markdown.split('\n')) {
    if (line.trimStart().startsWith('```')) isCode = !isCode;
    const [, marks, title] = (isCode ? null : /^(#{2,}) (.*)/.exec(line)) ?? [];
    if (marks && title)
      sections.push({ address: `${page}#${anchorOf(title)}`, level: marks.length, text: '' });
    sections.at(-1).text += `${line}\n`;
  }
  return sections;
}

/** The text of a section with its subsections. */
export function textAt(address: string): string {
  const sections = sectionsOf(address.split('#')[0]);
  const at = sections.findIndex((one) => one.address === address);
  if (at < 0) throw new Error(`the manual has no section ${address}`);
  const end = sections.findIndex(({ level }, index) => index > at && level <= sections[at].level);
  return sections
    .slice(at, end < 0 ? undefined : end)
    .map(({ text }) => text)
    .join('');
}

function anchorOf(title: string): string {
  return title
    .toLowerCase()
    .replace(/[^\p{L}\p{N} _-]/gu, '')
    .replaceAll(' ', '-');
}
