// @tier slow
import { createPaxos, paxosCodec } from '@quorate/paxos-core';
import { conformance } from '@quorate/replicated-log/conformance';
import { describe, it } from 'vitest';

conformance({
  name: 'paxos passes the conformance kit of replicated logs',
  createCore: createPaxos,
  codec: paxosCodec({ group: 'kit' }),
  runner: { describe, it },
});
