// Saves and restores a database of MongoDB. The driver is loaded on demand, because the trees of early releases lack it.
import { freshDatabase } from '@quorate/testing';
import type { Db, Document, IndexDescription } from 'mongodb';

export interface SavedCollection {
  readonly name: string;
  readonly indexes: readonly IndexDescription[];
  /** In canonical Extended JSON. */
  readonly documents: readonly Document[];
}

export async function emptyMongo(atEnd: (close: () => unknown) => void): Promise<Db> {
  const { MongoClient } = await import('mongodb');
  const fresh = await freshDatabase('mongodb');
  const client = await new MongoClient(fresh.url).connect();
  atEnd(() => client.close().then(() => fresh.drop()));
  return client.db();
}

export async function saveCollections(db: Db): Promise<SavedCollection[]> {
  const { EJSON } = (await import('mongodb')).BSON;
  const saved: SavedCollection[] = [];
  for (const collection of await db.collections()) {
    const documents = await collection.find({}, { promoteValues: false }).toArray();
    saved.push({
      name: collection.collectionName,
      indexes: await collection.indexes(),
      documents: documents.map((document) => EJSON.serialize(document, { relaxed: false })),
    });
  }
  return saved.sort((a, b) => a.name.localeCompare(b.name));
}

export async function restoreCollections(db: Db, saved: readonly SavedCollection[]): Promise<void> {
  const { EJSON } = (await import('mongodb')).BSON;
  for (const { name, indexes, documents } of saved) {
    await db.command({ createIndexes: name, indexes });
    if (documents.length > 0)
      await db
        .collection(name)
        .insertMany(documents.map((one) => EJSON.deserialize(one, { relaxed: false }) as Document));
  }
}
