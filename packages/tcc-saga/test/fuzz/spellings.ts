// Writes a plot as JavaScript, in one of its many equivalent spellings. The text uses the `Stage` of `spelling-trial.ts` as `w`.
import type { Part, Plot } from './plots.js';

const BACKOFF = 'minMs: 10, maxMs: 100, factor: 2, jitter: "full"';
const RETRY = `{ attempts: 99, compensationAttempts: 99, ${BACKOFF} }`;
const DAY = '86400000';

/** Each part becomes an expression whose value is a promise or another thenable. */
export class Spelling {
  /** A function from the stage to the sagas, the main one first. */
  readonly source: string;
  /** The members of `s` in the text, and their options, such as `step.pivot`. */
  readonly uses = new Set<string>();
  readonly #random: () => number;
  readonly #children: string[] = [];

  constructor({ body, ending }: Plot, random: () => number) {
    this.#random = random;
    const main = this.#sequence([...body.map((part) => this.#part(part)), ...this.#ending({ body, ending })]);
    const next = ending === 'continue' ? `isNext ? ${this.#mark('next run')} : ` : '';
    const options =
      ending === 'deadline' ? '{ deadlineMs: w.ms(700) }' : this.#pick('{}', '{ limit: { total: 1 } }');
    // A saga under a limit waits for a step that is past its time limit, so that step must return in the end.
    const ownSteps = options.includes('limit') ? main.replaceAll('w.hang', 'w.linger') : main;
    this.source = `(w) => {\nconst children = {};\n${this.#children.join('\n')}
const main = w.defineSaga("main", (s, isNext, state = []) => ${next}${ownSteps}, ${options});
return [main, ...Object.values(children)];\n}`;
  }

  #part({ is, name, body }: Part): string {
    const block = (...more: string[]): string =>
      this.#sequence([...body.map((part) => this.#part(part)), ...more]);
    const effect = (options: Record<string, string> = {}): string => this.#effect(`"${name}"`, options);
    const failing = (run: string, more = {}): string =>
      effect({ run, retry: '{ attempts: 2, minMs: 10 }', ...more });
    const sleep = (ms: string): string => this.#call('sleep', `"sleep ${name}", ${ms}`);
    const never = (): string => this.#wait(`never ${name}`);
    const spellings: Record<Part['is'], () => string> = {
      step: effect,
      transaction: () =>
        this.#call('transaction', `"${name}"`, {
          run: `(tx) => w.post(tx, "${name}", 1)`,
          compensate: `(tx) => w.post(tx, "${name}", -1)`,
          timeoutMs: '60000',
          retry: RETRY,
        }),
      flaky: () => effect({ run: `({ attempt }) => attempt < 3 ? w.fail() : w.add("${name}")` }),
      limited: () =>
        effect({ rateLimit: '{ name: "partner", limit: 2, perMs: 100, key: ({ gid }) => gid }' }),
      keyed: () => {
        const step = effect({
          run: `() => w.add("${name}", key)`,
          compensate: `() => w.remove("${name}", key)`,
        });
        return `((key) => ${step})([${['uuid', 'random', 'now'].map((one) => this.#call(one, '')).join()}].join())`;
      },
      mark: () => this.#mark(name),
      state: () =>
        `(state.push("${name}"), ${this.#call('setState', 'state')}, ${this.#step(`"${name}"`, { run: `() => w.audience.expectState(s.id, "${name}")` })})`,
      reply: () => this.#request(name, 'reply'),
      refuse: () => this.#request(name, 'refuse'),
      ignore: () => this.#request(name),
      task: () => {
        const run = `(name, context) => w.audience.showProgress(context).then(() => w.add("mark task " + name))`;
        this.#children.push(
          `children.${name} = w.defineTask("${name}", ${run}, { retry: { attempts: 99, ${BACKOFF} } });`,
        );
        return this.#call('child', `"${name}", children.${name}`, { input: `"${name}"` });
      },
      refusal: () => failing('w.refuse'),
      attempts: () => failing(`() => w.add("${name}").then(w.fail)`),
      timeout: () => failing(`() => w.add("${name}").then(w.hang)`, { timeoutMs: '30' }),
      throw: () => this.#pick('(async () => w.fail())()', 'Promise.resolve().then(w.fail)'),
      sleep: () => sleep('w.ms(40)'),
      signal: () =>
        this.#sequence([
          this.#send(name, '"junk", 7'),
          `${this.#wait(name, { parse: 'w.parseNumber' })}.then((got) => w.expect(got === 7, "${name}"))`,
        ]),
      silence: () =>
        `${this.#wait(name, { timeoutMs: 'w.ms(40)' })}.then((got) => w.expect(got === ${this.#member('timedOut')}, "${name}"))`,
      'signal or sleep': () =>
        this.#sequence([this.#send(name, '0'), this.#race(this.#wait(name), sleep(DAY))]),
      'sleep or signal': () => this.#race(never(), sleep('w.ms(40)')),
      listener: () => {
        const round = `const n = await ${this.#wait(`add ${name}`)}; await ${this.#effect(`"${name}." + n`)};`;
        const loop = `(async () => { for (;;) { ${round} if (n === 2) await ${this.#send(name, '0')}; } })()`;
        return this.#sequence([this.#send(`add ${name}`, '1, 2'), this.#beside(loop, this.#wait(name))]);
      },
      try: () => {
        const tried = block();
        return this.#pick(
          `(async () => { try { await ${tried}; } catch {} })()`,
          `Promise.resolve(${tried}).catch(() => {})`,
          `Promise.allSettled([${tried}])`,
        );
      },
      finally: () => this.#finally(block(), name),
      together: () => this.#together(body.map((part) => this.#part(part))),
      scope: () => this.#call('race', `{ only: (s) => ${block()} }`),
      loser: () =>
        this.#call(
          'race',
          `{ loser: (s) => ${this.#finally(block(this.#park(name)), name)}, winner: ${this.#pick('', '(s) => ')}${this.#wait(name)} }`,
        ),
      child: () => {
        const whole = block(effect());
        this.#children.push(`children.${name} = w.defineSaga("${name}", (s, _, state = []) => ${whole});`);
        const compensate = `() => w.undoAll(${JSON.stringify(namesIn({ is, name, body }))})`;
        return this.#call('child', `"${name}", children.${name}`, {
          input: 'null',
          compensate,
          timeoutMs: DAY,
          retry: RETRY.replace('attempts: 99', 'attempts: 1'),
        });
      },
      stray: () => this.#beside(block(this.#park(name)), this.#wait(name)),
      'failing stray': () => {
        const late = this.#step(`"late ${name}"`, {
          run: `() => w.has("mark ${name}") ? w.refuse() : w.fail()`,
        });
        return this.#sequence([
          this.#race(block(this.#send(name, '0'), late), this.#wait(name)),
          this.#mark(name),
        ]);
      },
    };
    return spellings[is]();
  }

  #ending({ body, ending }: Plot): string[] {
    const pivot = (): string =>
      this.#random() < 0.5
        ? this.#mark('paid', { pivot: 'true' })
        : this.#call('transaction', '"pay"', {
            run: '(tx) => w.post(tx, "mark paid", 1)',
            pivot: 'true',
            retry: RETRY,
          });
    if (ending === 'return') return [];
    if (ending === 'deadline') return [this.#wait('never')];
    if (ending === 'continue')
      return [`Promise.resolve(${this.#call('continueAs', 'true', { version: '1' })})`];
    // No step follows a cancellation. Half of the plots try the pivot, and the others an ordinary step.
    if (ending === 'cancel')
      return [
        this.#step('"cancel"', { run: 'w.cancel' }),
        body.length % 2 === 1 ? pivot() : this.#mark('checked'),
      ];
    if (ending === 'pivot') {
      // Nothing can be refused any more, even by a step that has lost.
      const once = { retry: '{ attempts: 1, minMs: 10, maxMs: 100 }' };
      const ship = this.#step('"ship"', { run: '({ attempt }) => attempt < 3 ? w.refuse() : 0', ...once });
      const invoice = this.#step('"invoice"', {
        run: '({ attempt }) => attempt < 6 ? w.refuse() : w.add("mark invoice")',
        ...once,
      });
      return [pivot(), this.#call('race', `{ ship: ${ship}, invoice: ${invoice} }`)];
    }
    const sibling = this.#finally(
      this.#sequence([this.#effect('"sibling"'), this.#park('sibling')]),
      'sibling',
    );
    return [
      this.#call('map', `[() => ${sibling}, () => ${this.#wait('sibling')}.then(w.fail)], (item) => item()`, {
        cancelSiblings: 'true',
      }),
    ];
  }

  /** One after the other, with the value of the last. */
  #sequence(parts: readonly string[]): string {
    const [first = 'Promise.resolve()', ...rest] = parts;
    const awaited = parts.slice(0, -1).map((part) => `await ${part};\n`);
    const helper = (how: string): string =>
      `(async () => {\n${awaited.join('')}${how} ${parts.at(-1) ?? first};\n})()`;
    return this.#pick(
      helper('return'),
      helper('return await'),
      [first, ...rest.map((part) => `then(() => ${part})`)].join('\n.'),
      `((promise) => ({ then: (yes, no) => promise.then(yes, no) }))(${helper('return')})`,
      `new Promise((yes, no) => { ${helper('return')}.then(yes, no); })`,
    );
  }

  #together(parts: readonly string[]): string {
    if (this.#random() < 0.3)
      return this.#call('map', `[${parts.map((part) => `() => ${part}`).join()}], (item) => item()`, {
        limit: this.#pick('1', '2'),
      });
    const list = `[${parts.join()}]`;
    return this.#pick(
      `Promise.all(${list})`,
      `Promise.allSettled(${list})`,
      `(async () => { for (const one of ${list}) await one; })()`,
    );
  }

  #race(a: string, b: string): string {
    if (this.#random() < 0.4) return this.#call('race', `{ a: ${a}, b: ${b} }`);
    return `Promise.${this.#pick('race', 'any')}([${a}, ${b}])`;
  }

  /** Waits for `main` beside a helper that never ends. */
  #beside(helper: string, main: string): string {
    return this.#random() < 0.7 ? this.#race(helper, main) : `(${helper}.then(undefined, () => {}), ${main})`;
  }

  #finally(tried: string, name: string): string {
    return this.#pick(
      `(async () => { try { await ${tried}; } finally { await ${this.#mark(name)}; } })()`,
      `Promise.resolve(${tried}).finally(() => ${this.#mark(name)})`,
    );
  }

  /** Waits for ever, and has the signal `name` sent: by a step, or by the trial when it sees the wait. */
  #park(name: string): string {
    const both = [this.#send(name, '0'), this.#wait(`never ${name}`)];
    return this.#pick(this.#wait(`send ${name}`), this.#sequence(both), `Promise.all([${both.join()}])`);
  }

  /** Has a request sent, and takes it. The answer depends on the order of outcomes, so it differs if it was given before that was stored. */
  #request(name: string, how?: 'reply' | 'refuse'): string {
    const ask = this.#step(`"ask ${name}"`, { run: `() => w.audience.ask(s.id, "${name}")` });
    const taken = this.#sequence([
      ask,
      this.#call('receive', `"${name}"`, this.#random() < 0.5 ? { timeoutMs: DAY } : {}),
    ]);
    if (how === undefined) return taken;
    const note = this.#step(`"note ${name}"`, {
      run: `() => w.audience.gave("${name}", "${how} " + answer)`,
    });
    return `${taken}.then((request) => { const answer = request.payload + " " + s.uuid() + s.now(); request.${how}(answer); return ${note}; })`;
  }

  #send(name: string, payloads: string): string {
    return this.#step(`"signal ${name}"`, {
      run: `() => w.signal(${this.#member('id')}, "${name}", [${payloads}])`,
    });
  }

  #wait(name: string, options?: Record<string, string>): string {
    return this.#call('waitFor', `"${name}"`, options);
  }

  #effect(name: string, options: Record<string, string> = {}): string {
    return this.#step(name, {
      run: `() => w.add(${name})`,
      compensate: `() => w.remove(${name})`,
      ...options,
    });
  }

  #mark(name: string, options: Record<string, string> = {}): string {
    return this.#step(`"mark ${name}"`, { run: `() => w.add("mark ${name}")`, ...options });
  }

  #step(name: string, options: Record<string, string>): string {
    return this.#call('step', name, { retry: RETRY, ...options });
  }

  #call(method: string, values: string, options: Record<string, string> = {}): string {
    for (const option of Object.keys(options)) this.uses.add(`${method}.${option}`);
    const fields = Object.entries(options).map(([option, value]) => `${option}: ${value}`);
    return `${this.#member(method)}(${values}${fields.length === 0 ? '' : `, { ${fields.join(', ')} }`})`;
  }

  #member(name: string): string {
    this.uses.add(name);
    return `s.${name}`;
  }

  #pick(...all: readonly string[]): string {
    return all[Math.floor(this.#random() * all.length)] ?? '';
  }
}

function namesIn({ name, body }: Part): string[] {
  return [name, ...body.flatMap(namesIn)];
}
