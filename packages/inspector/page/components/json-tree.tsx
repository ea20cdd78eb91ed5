import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Json } from '../../src/wire.js';
import { counted } from '../format.js';

interface Props {
  readonly name?: string;
  readonly value: Json;
  readonly depth: number;
}

/** Objects and lists begin folded from this depth on, and from this size on. */
const OPEN = { depth: 3, members: 30 };

/** JSON whose objects and lists fold. The members of a folded one are not drawn. */
export function JsonTree({ name, value, depth }: Props): JSX.Element {
  const members = typeof value === 'object' && value !== null ? Object.entries<Json>(value) : [];
  const [isOpen, setOpen] = useState(depth === 0 || (depth < OPEN.depth && members.length <= OPEN.members));
  const label = name !== undefined && <span class="name">{name}: </span>;
  if (members.length === 0)
    return (
      <div class="leaf">
        {label}
        <span class={typeof value}>{JSON.stringify(value)}</span>
      </div>
    );
  return (
    <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>
        {label}
        {Array.isArray(value)
          ? `[ ${counted(members.length, 'item')} ]`
          : `{ ${counted(members.length, 'field')} }`}
      </summary>
      {isOpen &&
        members.map(([key, member]) => <JsonTree key={key} name={key} value={member} depth={depth + 1} />)}
    </details>
  );
}
