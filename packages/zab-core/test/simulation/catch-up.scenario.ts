import { catchUpScenario } from '@quorate/consensus-simulation';
import { createZab, zabCodec } from '@quorate/zab-core';

export const scenario = catchUpScenario(
  {
    codec: zabCodec({ group: 'sim' }),
    configure: (_draw, _changing, tight) => ({
      create: (setup) =>
        createZab({ ...setup, ...(tight && { maxBytesPerMessage: 1, maxInflightMessages: 1 }) }),
    }),
  },
  { name: 'zab-catch-up' },
);

export const scenarios = [scenario];
