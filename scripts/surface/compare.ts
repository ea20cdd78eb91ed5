// Finds what would stop a program of a release. The rules depend on which way a value flows:
//
//   out   from us to the program: results, events, arguments of its callbacks. It may gain members, and a union may
//         gain literals or variants. It must not lose a member or become optional.
//   in    from the program to us: arguments, options, contracts that it implements. It may accept more. It must not
//         lose a member, accept less or require a new member.
//   named an exported type by itself. It must not lose a member or a literal.
//
// Exported values flow out, and each parameter turns the flow around. A deprecated member may go.
// A sealed type is one that only we make, so it flows out even where the program hands it back. The compiler's
// assignability cannot do this job: it accepts a removed option, refuses a new error code, and tells any two copies of
// a class with private members apart.
import {
  type Commands,
  type Definition,
  type Foreign,
  type Generic,
  labelOf,
  type Member,
  packageOf,
  type Reference,
  type Shape,
  type Signature,
  type Surface,
  type Type,
} from './model.ts';
import { importPath, printType } from './report.ts';

type Flow = 'in' | 'out' | 'named';
type Composite = Exclude<Type, string>;

/** A place in the surface, such as `sql#PgPool.on`, and the flow there. */
interface Place {
  readonly path: string;
  readonly flow: Flow;
  /** The pairs of differently named types that are being compared here; recursive types end at these. */
  readonly within: readonly string[];
}

/** An incompatible change, or two versions of a named type, which are compared once however often they are used. */
type Finding = string | { readonly before: Reference; readonly now: Reference; readonly flow: Flow };

const OPPOSITE = { in: 'out', out: 'in', named: 'named' } as const;
const GENERIC = 'a type parameter';

/** Built-in types, and those that they are assignable to. */
const WIDER: Readonly<Record<string, readonly string[]>> = {
  Array: ['ReadonlyArray', 'Iterable'],
  ReadonlyArray: ['Iterable'],
  Tuple: ['Array', 'ReadonlyArray', 'Iterable'],
  Set: ['ReadonlySet', 'Iterable'],
  Map: ['ReadonlyMap'],
  Promise: ['PromiseLike'],
  Generator: ['IterableIterator', 'Iterable'],
  AsyncGenerator: ['AsyncIterableIterator', 'AsyncIterable'],
  AsyncIterableIterator: ['AsyncIterable'],
  Buffer: ['Uint8Array'],
};

/** The incompatible changes from `release` to `current`, sorted. `packages` restricts them to what those export. */
export function incompatibleChanges(
  release: Surface,
  current: Surface,
  { sealed = [], packages }: { sealed?: readonly string[]; packages?: readonly string[] | undefined } = {},
): string[] {
  const isChosen = ([key]: [string, unknown]): boolean => packages?.includes(packageOf(key)) ?? true;
  const comparison = new Comparison(release, current, new Set(sealed));
  const findings = [
    ...Object.entries(release.entries)
      .filter(isChosen)
      .flatMap(([entry]) => comparison.entry(entry)),
    ...Object.entries(release.commands)
      .filter(isChosen)
      .flatMap(([name, commands]) => compareCommands(commands, current.commands[name] ?? {})),
  ];
  const changes = new Set<string>();
  const compared = new Set<string>();
  for (const finding of findings) {
    if (typeof finding === 'string') {
      changes.add(finding);
      continue;
    }
    const [before, now] = [withoutOpenArguments(finding.before), withoutOpenArguments(finding.now)];
    const key = JSON.stringify([finding.flow, before, now]);
    if (!compared.has(key)) findings.push(...comparison.named(before, now, finding.flow));
    compared.add(key);
  }
  return [...changes].sort();
}

/** Leaves out arguments that are generic themselves: a builder's type grows with each call, without end. */
function withoutOpenArguments(type: Reference): Reference {
  const isOpen = (arg: Type): boolean => JSON.stringify(arg).includes('"parameter":');
  return type.args
    ? { ...type, args: type.args.map((arg) => (isOpen(arg) ? { parameter: 'T' } : arg)) }
    : type;
}

function compareCommands(before: Commands, now: Commands): string[] {
  return Object.entries(before).flatMap(([command, flags]) => {
    const current = now[command];
    if (!current) return [`${command}: is gone`];
    const changes: string[] = [];
    for (const [name, { value }] of Object.entries(flags)) {
      if (!current[name]) changes.push(`${command} ${name}: is gone`);
      else if (!value !== !current[name].value)
        changes.push(`${command} ${name}: ${value ? 'takes no value' : 'needs a value'} now`);
    }
    for (const [name, { required }] of Object.entries(current))
      if (required && !flags[name]?.required) changes.push(`${command} ${name}: is now required`);
    return changes;
  });
}

class Comparison {
  readonly #before: Surface;
  readonly #now: Surface;
  readonly #sealed: ReadonlySet<string>;

  constructor(before: Surface, now: Surface, sealed: ReadonlySet<string>) {
    this.#before = before;
    this.#now = now;
    this.#sealed = sealed;
  }

  entry(entry: string): Finding[] {
    if (!this.#now.entries[entry]) return [`${importPath(entry)}: is gone`];
    return Object.entries(this.#before.entries[entry] ?? {}).flatMap(([name, before]) => {
      const path = `${importPath(entry)} ${name}`;
      const now = this.#now.entries[entry]?.[name];
      if (!now) return [`${path}: is gone`];
      const findings: Finding[] = [];
      if (before.value !== undefined) {
        if (now.value === undefined) return [`${path}: is no longer a value`];
        findings.push(...this.#types(before.value, now.value, { path, flow: 'out', within: [] }));
      }
      if (before.type !== undefined) {
        if (now.type === undefined) return [`${path}: is no longer a type`];
        const [old, current] = [this.#before.types[before.type], this.#now.types[now.type]];
        findings.push(...this.#generics(old?.generics, current?.generics, { path, flow: 'in', within: [] }));
        findings.push({ before: { ref: before.type }, now: { ref: now.type }, flow: 'named' });
      }
      return findings;
    });
  }

  named(before: Reference, now: Reference, flow: Flow, within: readonly string[] = []): Finding[] {
    const path = nameOf(before);
    const [old, current] = [expand(before, this.#before), expand(now, this.#now)];
    const isSealed = this.#sealed.has(path) || (isShape(old) && old.nominal === true);
    return this.#types(old, current, { path, flow: flow === 'in' && isSealed ? 'out' : flow, within });
  }

  /** Compares two types as unions: each old part needs its counterpart, and what flows out needs no new handling. */
  #types(before: Type, now: Type, place: Place): Finding[] {
    const { path, flow } = place;
    if (isReference(before) && isReference(now) && nameOf(before) === nameOf(now))
      return [{ before, now, flow }];
    const [olds, news] = [partsOf(before, this.#before), partsOf(now, this.#now)];
    const isOpen = (parts: Type[]): boolean => parts.includes('unknown') || parts.includes('any');
    if (news.includes('any') || (news.includes(GENERIC) && !olds.includes(GENERIC))) return [];
    if (flow === 'in' ? isOpen(news) || news.includes('void') : isOpen(olds) || olds.includes('void'))
      return [];

    const findings: Finding[] = [];
    const candidates = news.filter(isComposite);
    const unmatched = new Set(candidates);
    for (const old of olds) {
      if (isComposite(old) && candidates.length > 0) {
        const best = closest(old, candidates, (candidate) => this.#composites(old, candidate, place));
        findings.push(...best.findings);
        unmatched.delete(best.candidate);
      } else if (!covers(news, old) && (flow === 'in' || (typeof old === 'string' && old.startsWith('"')))) {
        findings.push(`${path}: no longer allows ${printType(old)}`);
      }
    }
    if (flow !== 'out') return findings;
    const hadVariants = olds.filter(isComposite).length > 1;
    for (const part of news) {
      const isExpected = isComposite(part)
        ? hadVariants || !unmatched.has(part)
        : baseOf(part) !== part &&
          olds.some((old) => typeof old === 'string' && baseOf(old) === baseOf(part));
      if (!isExpected && !covers(olds, part)) findings.push(`${path}: may now be ${printType(part)}`);
    }
    return findings;
  }

  #composites(before: Composite, now: Composite, place: Place): Finding[] {
    if (isReference(before) || isReference(now)) {
      if (isReference(before) && isReference(now) && nameOf(before) === nameOf(now))
        return [{ before, now, flow: place.flow }];
      const pair = `${place.flow} ${printType(before)} ${printType(now)}`;
      if (place.within.includes(pair) || place.within.length > 4) return [];
      const within = [...place.within, pair];
      if (isReference(before) && isReference(now)) return this.named(before, now, place.flow, within);
      return this.#types(expand(before, this.#before), expand(now, this.#now), { ...place, within });
    }
    if (isShape(before) && isShape(now)) return this.#shapes(before, now, place);
    if ('foreign' in before && 'foreign' in now && isSameFamily(before, now, place.flow)) {
      return (before.args ?? []).flatMap((arg, at) => {
        const other = now.args?.[at];
        return other === undefined ? [] : this.#types(arg, other, place);
      });
    }
    const [old, current] = [printType(before), printType(now)];
    return old === current ? [] : [`${place.path}: is no longer ${old.slice(0, 80)}`];
  }

  #shapes(before: Shape, now: Shape, place: Place): Finding[] {
    const { path, flow } = place;
    const findings: Finding[] = [];
    for (const [name, old] of Object.entries(before.members)) {
      const current = Object.hasOwn(now.members, name) ? now.members[name] : undefined;
      if (!current && old.deprecated) continue;
      const inner = { ...place, path: `${path}.${name}` };
      if (!current || (current.protected && !old.protected)) findings.push(`${inner.path}: is gone`);
      else findings.push(...this.#slots(old, current, inner));
    }
    for (const [name, { optional, abstract }] of Object.entries(now.members)) {
      const isNew = !Object.hasOwn(before.members, name) && !name.startsWith('[key:');
      if (isNew && !optional && (flow === 'in' || abstract))
        findings.push(`${path}.${name}: is new and required`);
    }
    for (const base of before.bases ?? [])
      if (!now.bases?.includes(base)) findings.push(`${path}: no longer extends ${base}`);
    for (const kind of ['calls', 'constructs'] as const) {
      for (const old of before[kind] ?? []) {
        if (now[kind])
          findings.push(...closest(old, now[kind], (one) => this.#signatures(old, one, place)).findings);
        else findings.push(`${path}: can no longer be called`);
      }
    }
    return findings;
  }

  /** Compares two members or two parameters. */
  #slots(before: Member, now: Member, place: Place): Finding[] {
    if (place.flow === 'in' && before.optional && !now.optional) return [`${place.path}: is now required`];
    const typeOf = ({ type, optional }: Member): Type => (optional ? { union: [type, 'undefined'] } : type);
    if (before.optional === now.optional) return this.#types(before.type, now.type, place);
    return this.#types(typeOf(before), typeOf(now), place);
  }

  #signatures(before: Signature, now: Signature, place: Place): Finding[] {
    const flow = OPPOSITE[place.flow];
    // A function that becomes generic infers its type arguments.
    const findings = before.generics ? this.#generics(before.generics, now.generics, { ...place, flow }) : [];
    before.parameters.forEach((old, at) => {
      const inner = { ...place, flow, path: `${place.path}(${old.name})` };
      const current = now.parameters[at];
      if (current) findings.push(...this.#slots(old, current, inner));
      else findings.push(`${inner.path}: is gone`);
    });
    for (const { name, optional, rest } of now.parameters.slice(before.parameters.length))
      if (flow === 'in' && !optional && !rest) findings.push(`${place.path}(${name}): is new and required`);
    return [...findings, ...this.#types(before.returns, now.returns, { ...place, path: `${place.path}()` })];
  }

  #generics(before: readonly Generic[] = [], now: readonly Generic[] = [], place: Place): Finding[] {
    const required = (all: readonly Generic[]): number =>
      all.filter((one) => one.default === undefined).length;
    if (now.length < before.length || required(now) > required(before))
      return [`${place.path}: takes other type arguments`];
    return before.flatMap(({ name, constraint = 'unknown' }, at) =>
      this.#types(constraint, now[at]?.constraint ?? 'unknown', { ...place, path: `${place.path}<${name}>` }),
    );
  }
}

/** The candidate that equals `old`, or else the one with the fewest incompatible changes. A changed tag counts most. */
function closest<T>(
  old: T,
  candidates: readonly T[],
  compare: (candidate: T) => Finding[],
): { candidate: T; findings: Finding[] } {
  const cost = (findings: Finding[]): number =>
    findings.reduce(
      (sum, one) =>
        sum +
        (typeof one !== 'string'
          ? 0
          : /: (no longer allows "|is no longer|can no longer)/.test(one)
            ? 100
            : 1),
      0,
    );
  const unchanged = candidates.filter((candidate) => JSON.stringify(candidate) === JSON.stringify(old));
  return (unchanged.length > 0 ? unchanged : candidates)
    .map((candidate) => ({ candidate, findings: compare(candidate) }))
    .reduce((best, next) => (cost(next.findings) < cost(best.findings) ? next : best));
}

/** The name by which the record of a release and api/exceptions.json know a type. */
function nameOf({ ref }: Reference): string {
  return labelOf(ref);
}

function isComposite(type: Type): type is Composite {
  return typeof type !== 'string';
}

function isReference(type: Type): type is Reference {
  return isComposite(type) && 'ref' in type;
}

function isShape(type: Type): type is Shape {
  return isComposite(type) && 'members' in type;
}

function isSameFamily(before: Foreign, now: Foreign, flow: Flow): boolean {
  if (before.foreign === now.foreign)
    return before.foreign !== 'Tuple' || before.args?.length === now.args?.length;
  const widens = WIDER[before.foreign]?.includes(now.foreign) ?? false;
  const narrows = WIDER[now.foreign]?.includes(before.foreign) ?? false;
  return flow === 'in' ? widens : flow === 'out' ? narrows : widens || narrows;
}

/** The primitive of a literal; any other type stays. */
function baseOf(type: string): string {
  if (/^["`]/.test(type)) return 'string';
  if (/^-?\d/.test(type)) return type.endsWith('n') ? 'bigint' : 'number';
  return type;
}

function covers(parts: readonly Type[], type: Type): boolean {
  if (isComposite(type)) return parts.includes('object');
  if (type === 'void' || type === 'undefined') return parts.includes('void') || parts.includes('undefined');
  return parts.includes(type) || parts.includes(baseOf(type));
}

/** The alternatives of a type, with named unions opened. Named objects stay references. */
function partsOf(type: Type, surface: Surface): Type[] {
  if (!isComposite(type)) return type === 'never' ? [] : type === 'boolean' ? ['true', 'false'] : [type];
  if ('parameter' in type) return [GENERIC];
  if ('union' in type) return type.union.flatMap((part) => partsOf(part, surface));
  if (!isReference(type)) return [type];
  const body = surface.types[type.ref]?.type ?? 'unknown';
  return !isComposite(body) || 'union' in body || 'ref' in body
    ? partsOf(expand(type, surface), surface)
    : [type];
}

/** The body of a named type, with its arguments in place of its parameters. */
function expand(type: Type, surface: Surface): Type {
  if (!isReference(type)) return type;
  const { generics = [], type: body }: Definition = surface.types[type.ref] ?? { type: 'unknown' };
  if (!type.args) return body;
  const args = new Map(generics.map(({ name }, at) => [name, type.args?.[at]]));
  return JSON.parse(JSON.stringify(body), (_key, value: unknown) => {
    const name = (value as { parameter?: unknown } | null)?.parameter;
    return (typeof name === 'string' ? args.get(name) : undefined) ?? value;
  }) as Type;
}
