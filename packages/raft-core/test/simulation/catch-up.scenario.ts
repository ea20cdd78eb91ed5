import { catchUpScenario } from '@quorate/consensus-simulation';
import { createRaft, raftCodec } from '@quorate/raft-core';

export const scenario = catchUpScenario(
  {
    codec: raftCodec({ group: 'sim' }),
    configure: (_draw, _changing, tight) => ({
      create: (setup) =>
        createRaft({ ...setup, ...(tight && { maxBytesPerMessage: 1, maxInflightMessages: 1 }) }),
    }),
  },
  { name: 'raft-catch-up' },
);

export const scenarios = [scenario];
