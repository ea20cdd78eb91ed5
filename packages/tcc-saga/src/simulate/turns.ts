/** The ways in which a simulation makes a saga compensate, although the user's fakes would succeed. */

/** A step, as far as turns depend on it. */
export interface TurningStep {
  readonly name: string;
  readonly pivot: boolean;
  readonly compensable: boolean;
  readonly wait: { readonly for: 'delay' | 'signal' } | undefined;
}

interface Steps {
  readonly steps: readonly TurningStep[];
}

/** The event that every saga of a run meets at one step. */
export interface Turn {
  /** `fails`: each attempt takes effect, and its answer is lost. */
  readonly kind: 'refuses' | 'fails' | 'is cancelled' | 'gets no signal';
  readonly step: string;
}

/** All turns that a saga can take, in the order of its steps. There are none after its pivot. */
export function turnsOf(saga: Steps): Turn[] {
  return reversibleSteps(saga).flatMap(({ name: step, wait, pivot, compensable }): Turn[] => {
    if (wait !== undefined) return wait.for === 'signal' ? [{ kind: 'gets no signal', step }] : [];
    const turns: Turn[] = [
      { kind: 'is cancelled', step },
      { kind: 'refuses', step },
    ];
    // A pivot without a compensation is asked until it answers.
    return pivot && !compensable ? turns : [...turns, { kind: 'fails', step }];
  });
}

/** The turn after which the most is compensated. */
export function deepestTurn(turns: readonly Turn[]): Turn | undefined {
  return turns.findLast(({ kind }) => kind !== 'is cancelled');
}

/** The calls that a saga can make, such as `run pay` and `compensate pay`. */
export function callsOf(saga: Steps): string[] {
  return [
    ...saga.steps.filter(({ wait }) => wait === undefined).map(({ name }) => `run ${name}`),
    ...reversibleSteps(saga)
      .filter(({ compensable }) => compensable)
      .map(({ name }) => `compensate ${name}`),
  ];
}

function reversibleSteps({ steps }: Steps): Steps['steps'] {
  const pivot = steps.findIndex((step) => step.pivot);
  return pivot < 0 ? steps : steps.slice(0, pivot + 1);
}
