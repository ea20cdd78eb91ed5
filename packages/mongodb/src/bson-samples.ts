// Values of MongoDB's own types, read by the user's client, from which the codec takes the classes of that client's driver.
import type { Binary, Db } from 'mongodb';
import { VERSIONS } from './collections.js';

/** The collection need not exist. A router answers with nothing if the whole database is missing. */
export async function readBsonSamples(db: Db, signal: AbortSignal): Promise<object[]> {
  const samples = [
    new Uint8Array(16),
    { $toObjectId: '0'.repeat(24) },
    { $toDecimal: 0 },
    { $toLong: '9007199254740993' },
  ];
  // `$facet` answers with one document even if it gets none.
  const pipeline = [{ $limit: 1 }, { $facet: { none: [{ $count: 'n' }] } }, { $project: { samples } }];
  const [found] = await db
    .collection(VERSIONS)
    .aggregate<{ samples: object[] }>(pipeline, { signal })
    .toArray();
  if (found === undefined) return [];
  const Bytes = found.samples[0]?.constructor as typeof Binary;
  return [...found.samples, new Bytes(new Uint8Array(16), Bytes.SUBTYPE_UUID).toUUID()];
}
