// Faults that `npm run planted-faults -- replication` puts into a copy of the sources. Each removes one guard of history.

export const scenarioFile = 'history.scenario.ts';

export const faults = [
  {
    what: 'a store of another group counts as one of this group',
    file: 'core/lineage.ts',
    find: "one.id === other.id ? 'kin' : 'stranger'",
    replace: "'kin'",
    scenario: 'history-primary',
    found: /wrong answer|durability|convergence|stranger|health/,
  },
  {
    what: 'a read does not check whether the store is still its own',
    file: 'replica-log.ts',
    find: '    await this.#verify();\n    return result;',
    replace: '    return result;',
    scenario: 'history-causal',
    found: /wrong answer|the nodes have foreign/,
  },
  {
    what: 'a store that was set back reuses its write numbers',
    file: 'history/membership.ts',
    find: 'await this.#writer?.rename();',
    replace: 'await Promise.resolve();',
    scenario: 'history-multi-primary',
    found: /durability|convergence|counter/,
  },
  {
    what: 'a store from before a forgotten deletion is accepted',
    file: 'core/lineage.ts',
    find: 'sweepOf(announced, member) < sweep',
    replace: 'false',
    scenario: 'history-multi-primary',
    found: /deletion/,
  },
  {
    what: 'a store that is being refilled is backed up',
    file: 'backup/source.ts',
    find: "return 'is still being filled from the other members';",
    replace: 'return undefined;',
    scenario: 'history-backup',
    found: /backup: it has/,
  },
  {
    what: 'a causal node answers from a store that is being refilled',
    file: 'causal/node.ts',
    find: 'this.#notes.gap === undefined && !this.#refill.isDue',
    replace: 'this.#notes.gap === undefined',
    scenario: 'history-causal',
    found: /went back/,
  },
  {
    what: 'the token of another log counts as an index of this one',
    file: 'consensus.ts',
    find: 'own !== origin',
    replace: 'false',
    scenario: 'history-consensus',
    found: /of another history/,
  },
  {
    what: 'a member that has lost its log goes on answering',
    file: 'consensus.ts',
    find: "kind === 'lost-log'",
    replace: 'false',
    scenario: 'history-consensus',
    found: /convergence/,
  },
];
