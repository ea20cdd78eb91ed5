import { catchUpScenario } from '@quorate/consensus-simulation';
import { createPaxos, paxosCodec } from '@quorate/paxos-core';

export const scenario = catchUpScenario(
  {
    codec: paxosCodec({ group: 'sim' }),
    configure: (_draw, _changing, tight) => ({
      create: (setup) =>
        createPaxos({ ...setup, ...(tight && { maxBytesPerMessage: 1, maxInflightMessages: 1 }) }),
    }),
  },
  { name: 'paxos-catch-up' },
);

export const scenarios = [scenario];
