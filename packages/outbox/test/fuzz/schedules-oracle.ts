// The manual's rules for schedules, on a plain list of ticks that grows second by second. It shares no code with the product.

export interface Rules {
  readonly periodMs: number;
  readonly missed: 'latest' | 'all' | 'none';
  readonly graceMs: number;
  readonly payload: number;
}

interface ModelSchedule extends Rules {
  paused: boolean;
  readonly ticks: { readonly at: number; fate: 'due' | 'started' | 'missed' | 'paused' }[];
}

export interface Model {
  readonly schedules: Map<string, ModelSchedule>;
  /** The id and payload of every event. */
  readonly events: string[];
  /** The last whole second that has passed. */
  second: number;
}

export function setInModel({ schedules }: Model, id: string, rules: Rules): void {
  schedules.set(id, { paused: false, ticks: [], ...schedules.get(id), ...rules });
}

/** Lets time pass, with or without a process at work. */
export function passInModel(model: Model, until: number, isRunning: boolean): void {
  while (model.second + 1_000 <= until) {
    const at = (model.second += 1_000);
    for (const { periodMs, paused, ticks } of model.schedules.values())
      if (at % periodMs === 0) ticks.push({ at, fate: paused ? 'paused' : 'due' });
    if (isRunning) drainInModel(model, at);
  }
}

export function drainInModel({ schedules, events }: Model, now: number): void {
  for (const [id, { paused, ticks, missed, graceMs, payload }] of schedules) {
    const due = paused ? [] : ticks.filter(({ fate }) => fate === 'due');
    for (const tick of due) {
      const starts =
        missed === 'all' || (tick === due.at(-1) && (missed === 'latest' || now - tick.at <= graceMs));
      tick.fate = starts ? 'started' : 'missed';
      if (starts) events.push(`${id}@${new Date(tick.at).toISOString()} ${payload}`);
    }
  }
}
