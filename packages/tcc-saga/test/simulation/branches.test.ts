import { sleep } from '@quorate/runtime';
import { defineSaga, replayDefinitions, type SagaContext } from '@quorate/tcc-saga';
import { describe, expect, expectTypeOf, it } from 'vitest';
import { fleet, hang } from './support.js';

/** A saga whose steps note their calls. `book` has a compensation, and `note` has none. */
function stage() {
  const calls: string[] = [];
  const note = (s: SagaContext, name: string, more = {}) =>
    s.step(name, { run: () => void calls.push(name), ...more });
  const book = (s: SagaContext, name: string) =>
    note(s, name, { compensate: () => calls.push(`undo ${name}`) });
  const begin = async (body: (s: SagaContext) => Promise<unknown>) => {
    const definition = defineSaga('it', body);
    const world = fleet(definition);
    const worker = world.start();
    await worker.begin(definition, { id: 'it', input: 0 });
    return { ...world, worker };
  };
  return { calls, note, book, begin };
}

describe('a function that loses a race', () => {
  it('cleans up and is compensated in reverse before the race settles, and a rerun keeps that', async () => {
    const { calls, note, book, begin } = stage();
    const { after, client } = await begin(async (s) => {
      const work = async (s: SagaContext) => {
        try {
          await book(s, 'room');
          await book(s, 'car');
          return await s.waitFor<number>('paid');
        } finally {
          await note(s, 'unlock');
        }
      };
      const first = await s.race({ work, late: (s) => s.sleep('limit', 1_000) });
      if (first.winner === 'work') expectTypeOf(first.value).toEqualTypeOf<number>();
      await note(s, first.winner);
    });
    expect((await after(3_000)).status).toBe('completed');
    expect(calls.splice(0)).toEqual(['room', 'car', 'unlock', 'undo car', 'undo room', 'late']);
    await after(3_000, (await client.rerun('it', 'late')).id);
    expect(calls).toEqual(['late']);
  });

  it('ends although it catches every error', async () => {
    const { calls, book, begin } = stage();
    const poll = async (s: SagaContext) => {
      for (;;)
        await book(s, 'room')
          .then(() => s.waitFor('paid'))
          .catch(() => undefined);
    };
    const { after } = await begin((s) => s.race({ poll, late: s.sleep('limit', 1_000) }));
    expect([(await after(3_000)).status, calls]).toEqual(['completed', ['room', 'undo room']]);
  });

  it('cannot hold the pivot', async () => {
    const { calls, note, begin } = stage();
    const { after } = await begin((s) => s.race({ pay: (s) => note(s, 'pay', { pivot: true }) }));
    expect([(await after(1_000)).error, calls]).toEqual([
      expect.stringMatching(/^INVALID_OPTION.*pay.pivot/),
      [],
    ]);
  });
});

describe('a function in a race that uses the outer s', () => {
  type Branch = (
    own: SagaContext,
    charge: () => Promise<unknown>,
    ready: Promise<unknown>,
  ) => Promise<unknown>;
  const branches: Record<string, Branch> = {
    'from its start': (_, charge) => charge(),
    'after a callback': (_, charge) => Promise.resolve().then(charge),
    'after a call of its own': (s, charge) => s.sleep('soon', 10).then(charge),
    'beside a wait of its own': (s, charge) => Promise.all([s.waitFor('paid'), charge()]),
    'later beside such a wait': (s, charge) =>
      Promise.all([s.waitFor('paid'), s.sleep('soon', 10).then(charge)]),
    'after a promise from outside': (_, charge, ready) => ready.then(charge),
    'when it has lost': (s, charge) => s.waitFor('paid').catch(charge),
    'in a race of its own': (s, charge) => s.race({ work: charge, paid: s.waitFor('paid') }),
  };

  it.each(Object.entries(branches))(
    '%s is stuck before that step, and can be cancelled',
    async (_, branch) => {
      const { calls, book, begin } = stage();
      const { after, client } = await begin(async (s) => {
        await book(s, 'room');
        const ready = s.sleep('ready', 500);
        await s.race({
          work: (own) => branch(own, () => book(s, 'charge'), ready),
          late: s.sleep('limit', 300),
        });
        await ready;
      });
      const { status, error } = await after(5_000);
      expect([status, error]).toEqual(['stuck', expect.stringMatching(/^BRANCH_LEFT_SCOPE.*"work"/)]);
      await client.cancel('it');
      expect([(await after(5_000)).status, calls]).toEqual(['compensated', ['room', 'undo room']]);
    },
  );

  it('goes on with corrected code, while the outer s works beside the race', async () => {
    const { calls, book, begin } = stage();
    let isCorrected = false;
    const { after } = await begin((s) => {
      const work = (own: SagaContext) => book(isCorrected ? own : s, 'room').then(() => own.waitFor('paid'));
      const beside = s.sleep('soon', 100).then(() => book(s, 'car'));
      return Promise.all([s.race({ work, late: s.sleep('limit', 3_000) }), beside]);
    });
    expect((await after(1_000)).status).toBe('stuck');
    isCorrected = true;
    expect([(await after(70_000)).status, calls]).toEqual(['completed', ['room', 'car', 'undo room']]);
  });
});

describe('the sibling of a failed item', () => {
  const fail = (s: SagaContext) => s.sleep('soon', 100).then(() => Promise.reject(new Error('no')));

  it.each(['step', 'wait'])('does not pay again from a catch around its %s', async (during) => {
    const { calls, begin } = stage();
    const { after, runtime } = await begin(async (s): Promise<void> => {
      await s.sleep('start', 1);
      const run = async (): Promise<void> => {
        calls.push('pay');
        if (during === 'step') await sleep(runtime, 500);
      };
      const pay = () => s.step('pay', { run }).then(() => s.waitFor('receipt'));
      await s.map([() => pay().catch(pay), fail], (item) => item(s));
    });
    expect([(await after(3_000)).status, calls]).toEqual(['compensated', ['pay']]);
  });

  it('cleans up before the saga compensates, with cancelSiblings', async () => {
    const { calls, note, book, begin } = stage();
    const work = async (s: SagaContext) => {
      await book(s, 'room');
      try {
        await s.waitFor('paid');
      } finally {
        await note(s, 'unlock');
      }
    };
    const { after } = await begin((s) => s.map([work, fail], (item) => item(s), { cancelSiblings: true }));
    expect([(await after(3_000)).status, calls]).toEqual(['compensated', ['room', 'unlock', 'undo room']]);
  });
});

describe('a helper', () => {
  it.each([
    ['race', 2, 'completed'],
    ['race', 20, 'completed'],
    ['all', 2, 'stuck'],
    ['all', 20, 'stuck'],
  ] as const)(
    'that ends in Promise.%s of two waits, %i times, leaves its saga %s',
    async (how, length, status) => {
      const { book, begin } = stage();
      const { after } = await begin((s) => {
        const helpers = Array.from({ length }, async (_, n) => {
          await book(s, `room ${String(n)}`);
          const waits = [s.waitFor('paid'), s.sleep(`soon ${String(n)}`, 100)];
          return how === 'race' ? Promise.race(waits) : Promise.all(waits);
        });
        return Promise.race([Promise.all(helpers), s.sleep('limit', 1_000)]);
      });
      expect((await after(1_050)).status).toBe(status);
    },
  );

  it('is half done while it waits for a promise of the function', async () => {
    const { book, begin } = stage();
    const { after } = await begin((s) => {
      const paid = s.waitFor('paid').then(Number);
      return s.race({ work: book(s, 'room').then(() => paid), late: s.sleep('limit', 1_000) });
    });
    expect((await after(2_000)).error).toMatch(/^BRANCH_NOT_FINISHED.*"room"/);
  });
});

describe('a decision', () => {
  it('counts a signal from another process before a step that ended later', async () => {
    const { after, client, runtime } = await stage().begin(async (s): Promise<string> => {
      await s.sleep('start', 1);
      return (
        await s.race({ work: s.step('work', { run: () => sleep(runtime, 500) }), stop: s.waitFor('stop') })
      ).winner;
    });
    await after(100);
    await client.signal('it', 'stop');
    expect((await after(1_000)).result).toBe('stop');
  });

  it('is stored before the child that lost is cancelled', async () => {
    let hasWon = false;
    const slow = defineSaga('slow', (s) => s.waitFor('never'));
    const run = (): Promise<boolean> => sleep(runtime, 500).then(() => (hasWon = true));
    const quote = defineSaga('quote', (s) =>
      s.race({ quick: s.step('quick', { run }), slow: s.child('slow', slow, { input: 0 }) }),
    );
    const { start, after, store, runtime } = fleet(quote, slow);
    const dying = start({ db: store.behind((_, access) => (hasWon ? hang() : access())) });
    await dying.begin(quote, { id: 'it', input: 0 });
    const { steps } = await after(600);
    expect((await after(0, steps['slow']?.child)).messages).toEqual([]);
    start();
    expect((await after(30_000)).status).toBe('completed');
  });

  it.each([
    ['random', 'uuid'],
    ['uuid', 'uuid', 'random'],
  ] as const)('refuses code that shifts a random value: %s, %s', async (...draws) => {
    const body = (kinds: readonly ('uuid' | 'random')[]) => async (s: SagaContext) => {
      const values = kinds.map((kind) => s[kind]());
      await s.step('charge', { run: () => values });
      await s.waitFor('shipped');
    };
    const { after, worker, client, start } = await stage().begin(body(['uuid', 'random']));
    const definitions = [defineSaga('it', body(draws))];
    expect(await replayDefinitions(definitions, [await after(10)])).toHaveLength(1);
    await worker.close();
    await client.cancel('it');
    start({ definitions });
    expect((await after(2_000)).error).toMatch(/^NOT_DETERMINISTIC.*s\.uuid\(\) before "charge"/);
  });
});
