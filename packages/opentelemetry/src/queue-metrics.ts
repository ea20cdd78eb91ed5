import type { Attributes, Meter } from '@opentelemetry/api';
import type { QueueStatus } from '@quorate/runtime';

/** Reads the queues whenever metrics are collected, until the returned function is called. */
export function observeQueues(
  meter: Meter,
  read: () => Promise<readonly QueueStatus[]> | undefined,
): () => void {
  const gauge = (
    name: string,
    unit: string,
    description: string,
  ): ReturnType<Meter['createObservableGauge']> =>
    meter.createObservableGauge(`quorate.queue.${name}`, { unit, description });
  const size = gauge('size', '{item}', 'The work of a queue in one state');
  const age = gauge('oldest.age', 's', 'Age of the oldest work that is due and waits');
  const degraded = gauge('degraded', '{queue}', '1 while a queue is degraded, else 0');
  const instruments = [size, age, degraded];
  // An SDK keeps reporting the last value of a series, so a queue that has left the tables is reported as empty.
  const known = new Map<string, Attributes>();
  const states = new Set<keyof QueueStatus['counts']>();
  const observe: Parameters<Meter['addBatchObservableCallback']>[0] = async (result) => {
    const groups = new Map<string, QueueStatus[]>();
    for (const row of (await read()) ?? []) {
      // Schedules are often one for each customer, so they share one series.
      const name = row.kind === 'schedule' ? '*' : row.name;
      const key = `${row.kind} ${name}`;
      known.set(key, { 'quorate.queue.kind': row.kind, 'quorate.queue.name': name });
      groups.getOrInsert(key, []).push(row);
      for (const state of Object.keys(row.counts)) states.add(state as keyof QueueStatus['counts']);
    }
    for (const [key, attributes] of known) {
      const rows = groups.get(key) ?? [];
      for (const state of states) {
        const count = rows.reduce((sum, { counts }) => sum + counts[state], 0);
        result.observe(size, count, { ...attributes, 'quorate.queue.state': state });
      }
      result.observe(age, Math.max(0, ...rows.map(({ oldestDueMs }) => oldestDueMs)) / 1_000, attributes);
      result.observe(degraded, Number(rows.some(({ status }) => status === 'degraded')), attributes);
    }
  };
  meter.addBatchObservableCallback(observe, instruments);
  return () => {
    meter.removeBatchObservableCallback(observe, instruments);
  };
}
