/** `Quorate.erase`: joins the erasure of events and of sagas, and finds the schedules that go on. */
import { type ErasedMessages, eraseMessages, type ScheduleStatus } from '@quorate/outbox';
import { schedulesOn } from '@quorate/outbox/internal';
import { systemRuntime } from '@quorate/runtime';
import { TimeSlice } from '@quorate/runtime/internal';
import type { Coordinator, EraseChoice, ErasedInstances } from '@quorate/tcc-saga';
import type { AnyDatabase } from './any-database.js';

/** The result of `Quorate.erase`. */
export interface Erasure {
  /** The numbers that were erased. Tasks count as sagas. */
  readonly erased: { readonly events: number; readonly sagas: number };
  /** The work that was left alone. End or remove it, and erase again. */
  readonly living: {
    readonly events: ErasedMessages['living'];
    readonly sagas: ErasedInstances['living'];
    /** The ids of the schedules whose own id or event has the key. */
    readonly schedules: readonly string[];
  };
}

const PAGE = 1_000;

/** Sagas come first, because the coordinator checks the choice. */
export async function erase(
  db: AnyDatabase,
  coordinator: Pick<Coordinator, 'erase'>,
  choice: EraseChoice,
): Promise<Erasure> {
  const sagas = await coordinator.erase(choice);
  const { key } = choice;
  const events = key === undefined ? { erased: 0, living: [] } : await eraseMessages(db, { key });
  const schedules = key === undefined ? [] : await schedulesOf(db, key);
  return {
    erased: { events: events.erased, sagas: sagas.erased },
    living: { events: events.living, sagas: sagas.living, schedules },
  };
}

async function schedulesOf(db: AnyDatabase, key: string): Promise<string[]> {
  await using schedules = schedulesOn({ db });
  using slice = new TimeSlice(systemRuntime);
  const ids: string[] = [];
  let page: ScheduleStatus[] = [];
  do {
    if (page.length > 0) await slice.pause();
    page = await schedules.list({ after: page.at(-1)?.id, limit: PAGE });
    ids.push(...page.flatMap(({ id, event }) => (id === key || event?.key === key ? id : [])));
  } while (page.length === PAGE);
  return ids;
}
