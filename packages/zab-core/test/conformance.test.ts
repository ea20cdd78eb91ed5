// @tier slow
import { conformance } from '@quorate/replicated-log/conformance';
import { createZab, zabCodec } from '@quorate/zab-core';
import { describe, it } from 'vitest';

conformance({
  name: 'zab passes the conformance kit of replicated logs',
  createCore: createZab,
  codec: zabCodec({ group: 'kit' }),
  runner: { describe, it },
});
