/** Two libraries for durable workflows, with the part of their types that the benchmark uses. */
import { loadPeers } from '@quorate/testing/bench';

// OpenWorkflow asks for version 3 of `postgres`.
const load = loadPeers({ 'absurd-sdk': '0.5.1', openworkflow: '0.10.1', pg: '8.23.1', postgres: '3.4.13' });

type Call<Result = unknown> = (...args: unknown[]) => Promise<Result>;

export const { OpenWorkflow } = load('openworkflow') as {
  OpenWorkflow: new (options: object) => {
    defineWorkflow(
      options: object,
      run: (context: { input: number; step: { run: Call } }) => Promise<void>,
    ): { run: Call };
    newWorker(options: object): { tick: Call<number>; stop: Call };
  };
};

export const { BackendPostgres } = load('openworkflow/postgres') as {
  BackendPostgres: { connect: Call<{ stop: Call }> };
};

export const { Absurd } = load('absurd-sdk') as {
  Absurd: new (options: object) => {
    createQueue: Call;
    registerTask(options: object, run: (input: number, context: { step: Call }) => Promise<void>): void;
    startWorker: Call<{ close: Call }>;
    spawn: Call;
  };
};
