/** Whether one element of a heap comes out before another. */
export type Before<T> = (a: T, b: T) => boolean;

/** Adds an element to a binary heap, whose first element comes out first. */
export function pushHeap<T>(heap: T[], element: T, before: Before<T>): void {
  let at = heap.length;
  heap.push(element);
  while (at > 0) {
    const above = (at - 1) >> 1;
    const parent = heap[above] as T;
    if (!before(element, parent)) break;
    heap[at] = parent;
    at = above;
  }
  heap[at] = element;
}

/** Removes the first element, if there is one. */
export function popHeap<T>(heap: T[], before: Before<T>): void {
  const last = heap.pop();
  if (last === undefined || heap.length === 0) return;
  let at = 0;
  for (;;) {
    let below = 2 * at + 1;
    if (below >= heap.length) break;
    if (below + 1 < heap.length && before(heap[below + 1] as T, heap[below] as T)) below++;
    const child = heap[below] as T;
    if (!before(child, last)) break;
    heap[at] = child;
    at = below;
  }
  heap[at] = last;
}
