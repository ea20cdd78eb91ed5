import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { Json, JsonTypes } from '../../src/wire.js';
import { counted } from '../format.js';

interface Props {
  readonly name?: string;
  readonly value: Json;
  readonly types: JsonTypes | undefined;
  readonly depth: number;
}

/** Objects and lists begin folded from this depth on, and from this size on. */
const OPEN = { depth: 3, members: 30 };

/** The text of these says all. */
const UNTAGGED = ['undefined', 'number', 'note'];

/** JSON whose objects and lists fold. The members of a folded one are not drawn. */
export function JsonTree({ name, value, types = {}, depth }: Props): JSX.Element {
  const members = typeof value === 'object' && value !== null ? Object.entries<Json>(value) : [];
  const [isOpen, setOpen] = useState(depth === 0 || (depth < OPEN.depth && members.length <= OPEN.members));
  const label = name !== undefined && <span class="name">{name}: </span>;
  const { type } = types;
  const tag = type !== undefined && !UNTAGGED.includes(type) && <span class="type">{type} </span>;
  const typesOf = new Map(types.members);
  if (members.length === 0)
    return (
      <div class="leaf">
        {label}
        {tag}
        {type !== undefined && typeof value === 'string' ? (
          <span class="typed">{value}</span>
        ) : (
          <span class={typeof value}>{JSON.stringify(value)}</span>
        )}
      </div>
    );
  return (
    <details open={isOpen} onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>
        {label}
        {tag}
        {Array.isArray(value)
          ? `[ ${counted(members.length, 'item')} ]`
          : `{ ${counted(members.length, 'field')} }`}
      </summary>
      {isOpen &&
        members.map(([key, member]) => (
          <JsonTree key={key} name={key} value={member} types={typesOf.get(key)} depth={depth + 1} />
        ))}
    </details>
  );
}
