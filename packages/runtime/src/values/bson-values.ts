/**
 * MongoDB's `ObjectId`, `Decimal128`, `Long`, `UUID` and `Binary` in stored values. The codec keeps them only in a process that
 * has wrapped a MongoDB database. Any other process writes and reads their JSON, as it does for other classes.
 *
 * A driver refuses values from another major version of its BSON library. So the classes are never imported: they are taken
 * from values that the user's own client has read.
 */
import { processWide } from '../process-wide.js';

type BsonType = keyof typeof FORMS;

interface BsonValue {
  readonly _bsontype?: unknown;
  readonly sub_type?: number;
  readonly toHexString?: unknown;
  toString(encoding?: string): string;
}

interface BsonClass {
  new (text: string): object;
  fromString(text: string, unsigned?: boolean): object;
  createFromBase64(text: string, subType: number): object;
}

/** The JSON of a type, and the way back. */
interface Form {
  write(value: BsonValue): unknown;
  read(type: BsonClass, json: never): object;
}

const AS_TEXT: Form = { write: (value) => value.toString(), read: (Type, text: string) => new Type(text) };

const FORMS = {
  ObjectId: AS_TEXT,
  UUID: AS_TEXT,
  Decimal128: {
    write: (value) => ({ $numberDecimal: value.toString() }),
    read: (type, json: { $numberDecimal: string }) => type.fromString(json.$numberDecimal),
  },
  Long: {
    write: (value) => value.toString(),
    read: (type, text: string) => type.fromString(text, BigInt(text) >= 2n ** 63n),
  },
  Binary: {
    write: (value) => ({ base64: value.toString('base64'), subType: value.sub_type }),
    read: (type, json: { base64: string; subType: number }) =>
      type.createFromBase64(json.base64, json.subType),
  },
} satisfies Record<string, Form>;

const known = /* @__PURE__ */ processWide('runtime#bson', () => ({
  isKept: false,
  classes: new Map<BsonType, BsonClass>(),
}));

/** A value that arrived before its class was known, as in the first request to a participant. It is encoded as it came. */
class Undecoded {
  constructor(
    readonly undecodedBson: BsonType,
    readonly json: unknown,
  ) {}

  toJSON(): unknown {
    return this.json;
  }
}

/** Makes every codec of this process keep MongoDB's values, and decode them to the classes of these samples. */
export function keepBsonValues(samples: readonly object[] = []): void {
  known.isKept = true;
  for (const sample of samples) {
    const type = bsonTypeOf(sample);
    if (type !== undefined) known.classes.set(type, sample.constructor as unknown as BsonClass);
  }
}

/** The name of a value's type, if it is one of MongoDB's that this process keeps. */
export function bsonTypeOf(value: unknown): BsonType | undefined {
  if (!known.isKept || typeof value !== 'object' || value === null) return undefined;
  // Plain data may have a field of any name.
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return undefined;
  if ('undecodedBson' in value) return (value as Undecoded).undecodedBson;
  const { _bsontype: name, toHexString } = value as BsonValue;
  if (name === 'Binary' && toHexString !== undefined) return 'UUID';
  return typeof name === 'string' && Object.hasOwn(FORMS, name) ? (name as BsonType) : undefined;
}

/** A rule of superjson for each type. */
export function bsonRules(): Record<BsonType, ReturnType<typeof ruleOf>> {
  const rules = (Object.keys(FORMS) as BsonType[]).map((name) => [name, ruleOf(name)]);
  return Object.fromEntries(rules) as ReturnType<typeof bsonRules>;
}

function ruleOf(name: BsonType): {
  isApplicable(value: unknown): boolean;
  serialize(value: BsonValue | Undecoded): unknown;
  deserialize(json: never): unknown;
} {
  const form: Form = FORMS[name];
  return {
    isApplicable: (value) => bsonTypeOf(value) === name,
    serialize(value) {
      if ('undecodedBson' in value) return value.json;
      if (!known.classes.has(name)) keepBsonValues([value]);
      return form.write(value);
    },
    deserialize(json) {
      const type = known.classes.get(name);
      if (type !== undefined) return form.read(type, json);
      return known.isKept ? new Undecoded(name, json) : json;
    },
  };
}
