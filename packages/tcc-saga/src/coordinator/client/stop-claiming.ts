/** The first half of a close, for a part that closes a coordinator together with handlers that still begin and signal sagas. */

export const STOP_CLAIMING = Symbol.for('@quorate/tcc-saga#stopClaiming');

/** Makes a coordinator take up no more instances. Those that run go on, and its calls work until `close`. */
export function stopClaiming(coordinator: object): void {
  (coordinator as { [STOP_CLAIMING]?(): void })[STOP_CLAIMING]?.();
}
