/** The state with which a rerun begins. It needs only the stored shape, so that the command line needs no definitions. */
import { isPast, type SagaRecord, type SagaRerun, type StepRecord } from './saga.js';

/** Reads a shape such as `reserve pay! ship<reserve+pay`: each step, with those that it comes after. */
export function graphOf(shape: string): Map<string, readonly string[]> {
  const graph = new Map<string, readonly string[]>();
  let previous = '';
  for (const word of shape.split(' ')) {
    const [name = '', after = previous] = word.replace('!', '').split('<');
    graph.set(name, after === '' ? [] : after.split('+'));
    previous = name;
  }
  return graph;
}

/** Keeps the steps whose effects still stand, unless they come after one that runs again. */
export function rerunRecord(shape: string, ended: SagaRecord, rerun: SagaRerun): SagaRecord {
  const steps: Record<string, StepRecord> = {};
  for (const [name, after] of graphOf(shape)) {
    const step = ended.steps[name];
    if (step === undefined || name === rerun.from || !isPast(step)) continue;
    if (after.every((earlier) => earlier in steps)) steps[name] = { ...step, inherited: true };
  }
  const { inputTypes, kinds } = ended;
  return { status: 'running', steps, rerun, inputTypes, ...(kinds !== undefined && { kinds }) };
}
