/**
 * Ends a forked process once its parent is gone, however that ended. `end` defaults to exiting at once.
 *
 * A listener for `disconnect` is not enough: Node does not keep the event for a program that is still loading,
 * such as an ES module that awaits before it listens.
 */
export function endWithParent(end: () => unknown = () => process.exit()): void {
  if (process.send !== undefined && !process.connected) end();
  else process.once('disconnect', end);
}
