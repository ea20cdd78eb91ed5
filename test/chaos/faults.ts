// Each fault, from its beginning to its repair.
import type { Repair } from './engine.js';
import type { Fleet } from './fleet.js';
import type { Fault } from './plan.js';
import type { Venue } from './venue.js';
import { pause } from './waiting.js';

export interface World {
  readonly venue: Venue;
  readonly fleet: Fleet;
  /** The replica's program, on the working tree. */
  readonly program: string;
}

/** Five deaths fail a task. A fail-over may take back the note of one. */
const MOST_DEATHS = 7;

export async function inflict(fault: Fault, world: World): Promise<void> {
  const repair = await begin(fault, world);
  await pause(fault.lastsMs);
  await repair();
}

/** Starts the importer again after each death, until its tasks have ended. Returns the number of deaths. */
export async function superviseImporter({ fleet, program }: World): Promise<number> {
  for (let deaths = 0; deaths <= MOST_DEATHS; deaths++) {
    await fleet.start('importer', program, { retriesStart: true });
    const importer = fleet.of('importer');
    await fleet.until('the deadly task runs or fails', () => importer.isResting || importer.state === 'gone');
    if (importer.isResting) return fleet.kill(importer).then(() => deaths);
  }
  throw new Error(`a task has killed its process more than ${MOST_DEATHS} times`);
}

async function begin(fault: Fault, { venue, fleet, program }: World): Promise<Repair> {
  const { name, role, size } = fault;
  const replica = fleet.of(role);
  switch (name) {
    case 'freeze':
      replica.child.kill('SIGSTOP');
      return () => replica.child.kill('SIGCONT');
    case 'wrong-clock':
      fleet.send(replica, { kind: 'clock', offsetMs: size });
      return () => fleet.send(replica, { kind: 'clock', offsetMs: 0 });
    case 'kill':
      await fleet.kill(replica);
      return () => fleet.start(role, program, { retriesStart: true });
    case 'deployment':
      await fleet.close(replica);
      return () => fleet.start(role, program, { retriesStart: true });
    default:
      return venue.begin(fault, fleet.facts);
  }
}
