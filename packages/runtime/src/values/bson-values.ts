/**
 * MongoDB's `ObjectId`, `Decimal128`, `Long`, `UUID` and `Binary` in stored values. The codec keeps them only in a process that
 * has wrapped a MongoDB database. Any other process writes and reads their JSON, as it does for other classes.
 *
 * A driver refuses values from another major version of its BSON library. So the classes are never imported: they are taken
 * from values that the user's own client has read. A process may have two drivers, so the note on a value names its major version,
 * as in `["custom","ObjectId",7]`. A reader without that version, or a note without one, takes the first driver of the process.
 */
import { QuorateError } from '../errors/errors.js';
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

const VERSION = /* @__PURE__ */ Symbol.for('@@mdb.bson.version');
/** A note as it is stored, and as superjson has it: with the name of a rule. */
const STORED_NOTE = /\["custom","(ObjectId|UUID|Decimal128|Long|Binary)"(?:,(\d+))?\]/g;
const RULE_NOTE = /\["custom","(\w+)@(\d+)"\]/g;

const known = /* @__PURE__ */ processWide('runtime#bson', () => ({
  isKept: false,
  /** The classes of values that were encoded. They serve until a driver's are known. */
  classes: new Map<BsonType, BsonClass>(),
}));

const drivers = /* @__PURE__ */ processWide('runtime#bson-drivers', () => ({
  /** By major version. */
  classes: new Map<number, Map<BsonType, BsonClass>>(),
  /** For each driver, the way to learn its classes; null once they are known. */
  learners: new Map<object, (() => Promise<void>) | null>(),
}));

function classOf(name: BsonType, version?: number): BsonClass | undefined {
  const [first] = drivers.classes.values();
  return (drivers.classes.get(version ?? 0) ?? first ?? known.classes).get(name);
}

/** The major version of a value's BSON library, if it is that of a driver in use. */
function versionOf(value: unknown): number | undefined {
  const version = (value as { [VERSION]?: number })[VERSION] ?? 0;
  return version > 0 && drivers.classes.has(version) ? version : undefined;
}

/** A value that arrived while its class was unknown, because the database has never answered. It is encoded as it came. */
class Undecoded {
  constructor(
    readonly undecodedBson: BsonType,
    readonly json: unknown,
  ) {}

  toJSON(): unknown {
    return this.json;
  }

  /** The driver calls this, so that no query ever holds this object. */
  toBSON(): object {
    const type = classOf(this.undecodedBson);
    if (type !== undefined) return FORMS[this.undecodedBson].read(type, this.json as never);
    throw new QuorateError(
      'MONGODB_NOT_READY',
      `this ${this.undecodedBson} was decoded before the first use of mongoDatabase(); use a part on that database at the start`,
    );
  }
}

/** Makes every codec of this process keep MongoDB's values. `learn` gives {@link keepBsonValues} the samples of `driver`. */
export function expectBsonClasses(driver: object, learn: () => Promise<void>): void {
  known.isKept = true;
  if (drivers.learners.get(driver) !== null) drivers.learners.set(driver, learn);
}

/** Learns the classes that these notes need, for a value that arrives before the database was used. Never rejects. */
export async function learnBsonClasses(types: unknown): Promise<void> {
  const learners = [...drivers.learners.values()].filter((learn) => learn !== null);
  if (learners.length > 0 && JSON.stringify(types ?? null).search(STORED_NOTE) >= 0)
    await Promise.allSettled(learners.map((learn) => learn()));
}

/** Makes every codec of this process keep MongoDB's values, and decode them to the classes of these samples. */
export function keepBsonValues(samples: readonly object[] = [], driver?: object): void {
  known.isKept = true;
  for (const sample of samples) {
    const [type, version] = [bsonTypeOf(sample), (sample as { [VERSION]?: number })[VERSION] ?? 0];
    if (type === undefined) continue;
    const classes = drivers.classes.get(version) ?? new Map<BsonType, BsonClass>();
    drivers.classes.set(version, classes.set(type, sample.constructor as unknown as BsonClass));
    if (driver !== undefined) drivers.learners.set(driver, null);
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

/** The major versions of the drivers in use. */
export function bsonVersions(): Iterable<number> {
  return drivers.classes.keys();
}

/** A rule of superjson for each type: for the values of one driver, or without `version` for all others. */
export function bsonRules(version?: number): Record<string, ReturnType<typeof ruleOf>> {
  const suffix = version === undefined ? '' : `@${String(version)}`;
  return Object.fromEntries(
    (Object.keys(FORMS) as BsonType[]).map((name) => [name + suffix, ruleOf(name, version)]),
  );
}

/** The notes of superjson as they are stored. Readers that know no versions ignore the third member of a note. */
export function toStoredNotes(types: unknown): unknown {
  if (types === undefined || drivers.classes.size === 0) return types;
  return JSON.parse(JSON.stringify(types).replaceAll(RULE_NOTE, '["custom","$1",$2]'));
}

/** The reverse of {@link toStoredNotes}. */
export function fromStoredNotes(types: unknown): unknown {
  if (drivers.classes.size < 2) return types;
  const named = (note: string, name: string, version = '-'): string =>
    drivers.classes.has(Number(version)) ? `["custom","${name}@${String(Number(version))}"]` : note;
  return JSON.parse(JSON.stringify(types).replaceAll(STORED_NOTE, named));
}

function ruleOf(
  name: BsonType,
  version: number | undefined,
): {
  isApplicable(value: unknown): boolean;
  serialize(value: BsonValue | Undecoded): unknown;
  deserialize(json: never): unknown;
} {
  const form: Form = FORMS[name];
  return {
    isApplicable: (value) => bsonTypeOf(value) === name && versionOf(value) === version,
    serialize(value) {
      if ('undecodedBson' in value) return value.json;
      if (!known.classes.has(name)) known.classes.set(name, value.constructor as unknown as BsonClass);
      return form.write(value);
    },
    deserialize(json) {
      const type = classOf(name, version);
      if (type !== undefined) return form.read(type, json);
      return known.isKept ? new Undecoded(name, json) : json;
    },
  };
}
