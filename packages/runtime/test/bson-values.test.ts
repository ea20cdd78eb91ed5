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
const asNewProcess = (): void => void Object.assign(known, { isKept: false, classes: new Map() });
beforeEach(asNewProcess);
afterEach(() => void Object.assign(known, before));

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
