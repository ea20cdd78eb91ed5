import { createMemoryLog, createMemoryMedium, type LogStorage } from '@quorate/durable-log';

/** A disk as the list of its changes, so that a copy of the list is a backup. */
export type Journal = ((storage: LogStorage) => Promise<void>)[];

/** A log in memory that begins with the changes of the journal, and adds its own. */
export async function openJournal(journal: Journal): Promise<LogStorage> {
  const medium = createMemoryMedium();
  const earlier = createMemoryLog({ medium });
  await earlier.load();
  for (const change of journal) await change(earlier);
  await earlier.write({ entries: [] }, { sync: true });
  await earlier.close();
  const storage = createMemoryLog({ medium });
  const [write, stage] = [storage.write.bind(storage), storage.stageSnapshot.bind(storage)];
  storage.write = (batch, options) => {
    journal.push((other) => other.write(batch, options));
    return write(batch, options);
  };
  storage.stageSnapshot = async (meta, source) => {
    const chunks: Uint8Array[] = [];
    for await (const chunk of source) chunks.push(chunk);
    const staged = await stage(meta, chunks);
    return {
      ...staged,
      async install() {
        await staged.install();
        journal.push(async (other) => (await other.stageSnapshot(meta, chunks)).install());
      },
    };
  };
  return storage;
}
