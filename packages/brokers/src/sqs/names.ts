import { hash } from 'node:crypto';
import { functionOption, InvalidOptionError, optionNames } from '@quorate/runtime';

/** The names of topics and queues that were made by other means. */
export interface SqsNames {
  /** The name or the ARN of a topic's FIFO topic on SNS. Also called for the topic of a group's dead letters. */
  readonly topic?: (topic: string) => string;
  /** The name of a group's FIFO queue. Also called for `<group>.dead` and `<group>.crashes`. */
  readonly queue?: (group: string) => string;
}

/** The names of one broker. */
export interface Naming extends Required<SqsNames> {
  /** A pattern that all its topics match. */
  readonly anyTopic: string;
}

const SUFFIX = '.fifo';
const LONGEST = { topic: 256, queue: 80 } as const;
const HASH_CHARACTERS = 12;

/** Checks the options, and fills in the default names. */
export function naming(prefix = 'quorate', names: SqsNames = {}): Naming {
  if (typeof prefix !== 'string' || !/^[\w-]{1,40}$/.test(prefix))
    throw new InvalidOptionError('prefix', prefix, 'up to 40 letters, digits, hyphens and underscores');
  optionNames('names', names, { topic: true, queue: true });
  const of = (kind: keyof SqsNames): ((name: string) => string) => {
    if (names[kind] === undefined) return (name) => defaultName(prefix, name, LONGEST[kind]);
    const own = functionOption(`names.${kind}`, names[kind]);
    return (name) => {
      const given: unknown = own(name);
      if (typeof given === 'string' && given.endsWith(SUFFIX)) return given;
      throw new InvalidOptionError(
        `names.${kind}(${JSON.stringify(name)})`,
        given,
        `the name of a FIFO ${kind}, which ends in ${SUFFIX}`,
      );
    };
  };
  return {
    topic: of('topic'),
    queue: of('queue'),
    anyTopic: names.topic === undefined ? `${prefix}-*` : '*',
  };
}

/** Dots become underscores. A name that could then be taken for another, or is too long, ends in its hash. */
function defaultName(prefix: string, name: string, longest: number): string {
  const readable = `${prefix}-${name.replace(/[^\w-]/g, '_')}`;
  const room = longest - SUFFIX.length;
  if (/^[a-z\d.-]+$/i.test(name) && readable.length <= room) return readable + SUFFIX;
  const digest = hash('sha256', name).slice(0, HASH_CHARACTERS);
  return `${readable.slice(0, room - HASH_CHARACTERS - 1)}-${digest}${SUFFIX}`;
}
