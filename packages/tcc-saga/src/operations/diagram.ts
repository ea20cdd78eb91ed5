/** A message between two participants, or a note beside one. */
export type DiagramEvent =
  | {
      readonly from: string;
      readonly to: string;
      readonly text: string;
      /** Whether it answers an earlier message. */
      readonly answer?: boolean;
      /** Whether it never arrives. */
      readonly lost?: boolean;
    }
  | { readonly over: string; readonly text: string };

/** A sequence diagram. */
export interface Diagram {
  readonly participants: readonly string[];
  readonly events: readonly DiagramEvent[];
}

/** `text` is for a terminal, `mermaid` for Markdown, and `svg` a picture of its own. */
export type DiagramFormat = 'text' | 'mermaid' | 'svg';

/** Draws a sequence diagram. */
export function drawDiagram(diagram: Diagram, format: DiagramFormat): string {
  return { text: drawText, mermaid: drawMermaid, svg: drawSvg }[format](diagram);
}

const MAX_LABEL = 48;

/** A label of one line. */
function labelOf(text: string): string {
  const line = text.replaceAll(/\s+/g, ' ');
  return line.length > MAX_LABEL ? `${line.slice(0, MAX_LABEL - 1)}…` : line;
}

/** The distance between two lifelines at which every label fits. */
function spacingOf({ participants, events }: Diagram, min: number): number {
  const needed = events.map((event) => {
    if ('over' in event) return 0;
    const columns = Math.abs(participants.indexOf(event.from) - participants.indexOf(event.to)) || 1;
    return Math.ceil((labelOf(event.text).length + 8) / columns);
  });
  return Math.max(min, ...needed, ...participants.map((name) => name.length + 2));
}

function drawText(diagram: Diagram): string {
  const { participants, events } = diagram;
  const spacing = spacingOf(diagram, 16);
  const lifelines = participants.map(() => '│'.padEnd(spacing)).join('');
  const lines = events.map((event) => {
    if ('over' in event) {
      const at = participants.indexOf(event.over) * spacing;
      return `${lifelines.slice(0, at)}● ${labelOf(event.text)}`;
    }
    const [from, to] = [participants.indexOf(event.from), participants.indexOf(event.to)];
    const [left, right] = [Math.min(from, to) * spacing, Math.max(from, to) * spacing];
    const dash = event.answer === true ? '╌' : '─';
    const head = event.lost === true ? '✗' : from < to ? '▶' : '◀';
    const room = right - left - 2;
    const label = ` ${labelOf(event.text)} `;
    const body = from < to ? `${dash}${label}`.padEnd(room, dash) : `${label}${dash}`.padStart(room, dash);
    const arrow = from < to ? `${body}${head}` : `${head}${body}`;
    return `${lifelines.slice(0, left + 1)}${arrow}${lifelines.slice(right)}`;
  });
  return [participants.map((name) => name.padEnd(spacing)).join(''), ...lines]
    .map((line) => line.trimEnd())
    .join('\n');
}

function drawMermaid({ participants, events }: Diagram): string {
  const actor = (name: string): string => `p${String(participants.indexOf(name))}`;
  // These two characters end a line or begin an entity.
  const plain = (text: string): string => labelOf(text).replaceAll(/[;#]/g, ' ');
  const lines = events.map((event) => {
    if ('over' in event) return `Note over ${actor(event.over)}: ${plain(event.text)}`;
    const arrow = `${event.answer === true ? '--' : '-'}${event.lost === true ? 'x' : '>>'}`;
    return `${actor(event.from)}${arrow}${actor(event.to)}: ${plain(event.text)}`;
  });
  const named = participants.map((name) => `participant ${actor(name)} as ${plain(name)}`);
  return ['sequenceDiagram', ...named, ...lines].join('\n  ');
}

/** Pixels of one letter and of one line. */
const [LETTER, LINE] = [7, 28];

function drawSvg(diagram: Diagram): string {
  const { participants, events } = diagram;
  const spacing = spacingOf(diagram, 16) * LETTER;
  const [width, height] = [spacing * participants.length + 40, LINE * (events.length + 2)];
  const x = (name: string): number => 40 + participants.indexOf(name) * spacing;
  const text = (atX: number, atY: number, label: string, anchor = 'middle'): string =>
    `<text x="${String(atX)}" y="${String(atY)}" text-anchor="${anchor}">${escapeXml(labelOf(label))}</text>`;
  const shapes = events.map((event, at) => {
    const y = LINE * (at + 2);
    if ('over' in event)
      return `<circle cx="${String(x(event.over))}" cy="${String(y - 4)}" r="4"/>${text(x(event.over) + 8, y, event.text, 'start')}`;
    const [from, to] = [x(event.from), x(event.to)];
    const dashed = event.answer === true ? ' stroke-dasharray="4"' : '';
    const head = event.lost === true ? '✗' : from < to ? '▶' : '◀';
    return (
      `<path d="M${String(from)} ${String(y)}H${String(to)}" stroke="currentColor"${dashed}/>` +
      text(to, y + 5, head) +
      text((from + to) / 2, y - 5, event.text)
    );
  });
  const lifelines = participants.map(
    (name) =>
      `${text(x(name), 16, name)}<path d="M${String(x(name))} 22V${String(height)}" stroke="currentColor" opacity=".4"/>`,
  );
  return (
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${String(width)} ${String(height)}" ` +
    `font-family="monospace" font-size="12" fill="currentColor">${[...lifelines, ...shapes].join('')}</svg>`
  );
}

/** Text as the content of an element. */
export function escapeXml(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
}
