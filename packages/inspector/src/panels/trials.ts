// The trials of configurations: values that only a part of the fleet has.
import type { StoredReleases, Trial } from '@quorate/config-and-naming';
import { InvalidOptionError } from '@quorate/runtime';
import { listPanel } from './list-panel.js';
import type { Panel, PanelAction, PanelRow } from '../panel.js';

/** Configurations by their namespaces: those of `openConfig`, or of `storedReleases`. */
export type TrialSources = Readonly<Record<string, Pick<StoredReleases, 'trials' | 'promote' | 'abort'>>>;

/**
 * A panel of the trials that run, without secrets. `promote` gives the values of one to everybody, and `abort` takes them back;
 * both take the right `config.trials`. A function is asked at each read.
 */
export function trialPanel(configs: TrialSources | (() => Promise<TrialSources>)): Panel {
  const sources = async (): Promise<TrialSources> => (typeof configs === 'function' ? configs() : configs);
  async function read() {
    const all = Object.entries(await sources()).map(async ([namespace, config]) =>
      (await config.trials()).map((trial) => {
        const [key = ''] = Object.keys(trial.values);
        // With the sample, a page that is out of date cannot end a later trial of the same key.
        return { id: `${namespace}/${key}/${trial.sample}`, namespace, config, key, trial };
      }),
    );
    return (await Promise.all(all)).flat();
  }
  const action = (name: 'promote' | 'abort', warning: string): PanelAction => ({
    right: 'config.trials',
    inRow: true,
    warning,
    async run(id) {
      const found = (await read()).find((one) => one.id === id);
      if (found === undefined) throw new InvalidOptionError('id', id, 'a trial that runs');
      await found.config[name](found.key, { author: 'inspector' });
    },
  });
  return listPanel({
    name: 'Trials',
    columns: ['keys', 'namespace', 'values', 'for'],
    empty: 'No value of a configuration is on trial: every instance has the same ones.',
    list: async () => ({
      rows: (await read()).map(({ id, namespace, trial }) => rowOf(id, namespace, trial)),
    }),
    async report() {
      const { length } = await read();
      return length === 0 ? undefined : { figures: { running: length } };
    },
    actions: {
      promote: action('promote', 'Every instance gets the values of this trial.'),
      abort: action('abort', 'The instances of this trial return to the values for everybody.'),
    },
  });
}

/** A replacer for `JSON.stringify`. */
export function hideSecret(_: string, value: unknown): unknown {
  return typeof value === 'object' && value !== null && '$secret' in value ? '(secret)' : value;
}

/** An audience in words. */
export function audienceOf({ share = 1, labels = {} }: Trial['to']): string {
  const conditions = Object.entries(labels).map(([name, value]) => `${name} = ${value}`);
  const part = `${Math.round(share * 10_000) / 100} % of the instances`;
  return conditions.length === 0 ? part : `${part} with ${conditions.join(', ')}`;
}

function rowOf(id: string, namespace: string, { values, to }: Trial): PanelRow {
  const shown = Object.values(values).map((value) =>
    value === null ? 'its default' : JSON.stringify(value, hideSecret),
  );
  return {
    id,
    cells: { keys: Object.keys(values).join(', '), namespace, values: shown.join(', '), for: audienceOf(to) },
    detail: JSON.stringify(values, hideSecret, 2),
  };
}
