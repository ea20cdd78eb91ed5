import { SuperJSON } from 'superjson';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { processWide } from '../src/process-wide.js';
import { keepBsonValues } from '../src/values/bson-values.js';
import { ValueCodec } from '../src/values/value-codec.js';

/** The shape of the driver's class. The tests of `@quorate/mongodb` use the real ones. */
class ObjectId {
  readonly _bsontype = 'ObjectId';
  constructor(readonly hex: string) {}

  toString(): string {
    return this.hex;
  }

  toJSON(): string {
    return this.hex;
  }
}

const codec = new ValueCodec(new SuperJSON());
const known = processWide('runtime#bson', () => ({ isKept: false, classes: new Map() }));
const before = { ...known };
const drivers = processWide('runtime#bson-drivers', () => ({}));
const driversBefore = { ...drivers };
function asNewProcess(): void {
  Object.assign(known, { isKept: false, classes: new Map() });
  Object.assign(drivers, { classes: new Map(), learners: new Map() });
}
beforeEach(asNewProcess);
afterEach(() => {
  Object.assign(known, before);
  Object.assign(drivers, driversBefore);
});

function storedByMongoProcess(): string {
  keepBsonValues();
  const text = codec.stringify('value', { id: new ObjectId('ab') });
  asNewProcess();
  return text;
}

test('a process without MongoDB stores an ObjectId as its JSON, and reads a stored one so', () => {
  expect(codec.encode('value', { id: new ObjectId('ab') })).toEqual({
    text: '{"id":"ab"}',
    types: undefined,
  });
  expect(codec.parse(storedByMongoProcess())).toStrictEqual({ id: 'ab' });
});

test('a value that arrives before its class is known keeps its type when it is stored again', () => {
  const stored = storedByMongoProcess();
  keepBsonValues();
  const again = codec.stringify('value', codec.parse(stored));
  keepBsonValues([new ObjectId('00')]);
  expect(codec.parse(again)).toStrictEqual({ id: new ObjectId('ab') });
});

test('a value that arrives before its class is known never reaches a query as it is', () => {
  const stored = storedByMongoProcess();
  keepBsonValues();
  const { id } = codec.parse(stored) as { id: { toBSON(): unknown } };
  expect(() => id.toBSON()).toThrow('MONGODB_NOT_READY');
  keepBsonValues([new ObjectId('00')]);
  expect(id.toBSON()).toStrictEqual(new ObjectId('ab'));
});

test('with two drivers a value keeps its own, and a process without that driver uses the one that it has', () => {
  const [six, seven] = [6, 7].map((version) =>
    Object.assign(new (class extends ObjectId {})('ab'), { [Symbol.for('@@mdb.bson.version')]: version }),
  ) as [ObjectId, ObjectId];
  const classesOf = (values: unknown): unknown[] => (values as object[]).map((one) => one.constructor);
  keepBsonValues([six, seven]);
  const { text, types } = codec.encode('value', [seven, six]);
  const decode = (): unknown => new ValueCodec(new SuperJSON()).decode(JSON.parse(text), types);
  expect(types).toEqual({ 0: [['custom', 'ObjectId', 7]], 1: [['custom', 'ObjectId', 6]] });
  expect(classesOf(decode())).toEqual(classesOf([seven, six]));
  asNewProcess();
  expect(decode()).toEqual(['ab', 'ab']);
  keepBsonValues([seven]);
  expect(classesOf(decode())).toEqual(classesOf([seven, seven]));
});
