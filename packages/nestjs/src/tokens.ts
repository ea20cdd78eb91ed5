/** Injects the `Locks` that were given to the module: `@Inject(LOCKS) private readonly locks: Locks`. */
export const LOCKS: unique symbol = Symbol.for('@quorate/nestjs#LOCKS') as never;

/** Injects the `Outbox`: `@Inject(OUTBOX) private readonly outbox: Outbox<MyTopics>`. */
export const OUTBOX: unique symbol = Symbol.for('@quorate/nestjs#OUTBOX') as never;

/** Injects the `Coordinator` of sagas that was given to the module. */
export const COORDINATOR: unique symbol = Symbol.for('@quorate/nestjs#COORDINATOR') as never;

/** Injects the result of `quorate()` that was given to the module. */
export const QUORATE: unique symbol = Symbol.for('@quorate/nestjs#QUORATE') as never;
