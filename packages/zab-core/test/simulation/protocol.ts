import type { Draw, Protocol, ProtocolRun } from '@quorate/consensus-simulation';
import type { CoreSetup } from '@quorate/replicated-log/conformance';
import {
  type createZab,
  type ZabMessage,
  type ZabOptions,
  type ZabStatus,
  zabCodec,
} from '@quorate/zab-core';
import { ZabJudge } from './judge.js';

/** The nemesis lets clocks drift by a tenth either way. */
const DRIFT_BOUND = 1.25;

/** Cores with these options, each step of which is judged by the invariants of the published specification. */
export function judgedZab(
  options: Partial<ZabOptions>,
  create: typeof createZab,
): Pick<ProtocolRun<ZabMessage, ZabStatus>, 'create' | 'inspect'> {
  const judge = new ZabJudge();
  return {
    create(setup: CoreSetup) {
      const core = create({ ...setup, ...options });
      judge.started(core, setup.recovered);
      return core;
    },
    inspect(core, effects) {
      judge.took(core, effects);
      const { violation } = judge;
      return violation && `${violation.property}: ${violation.what}`;
    },
  };
}

/** Zab for the simulations of consensus cores; `create` may come from sources with a planted fault. */
export function zabProtocol(
  create: typeof createZab,
  { weights = true } = {},
): Protocol<ZabMessage, ZabStatus> {
  return {
    codec: zabCodec({ group: 'sim' }),
    configure(draw: Draw, _changing: boolean, tight: boolean) {
      const leases = draw(true, false);
      const options: Partial<ZabOptions> = {
        electionTicks: draw(5, 10),
        forwardProposals: draw(true, true, false),
        maxBytesPerMessage: tight ? 1 : draw(200, 65_536),
        maxInflightMessages: tight ? 1 : draw(2, 64),
        ...(leases && { leaseDriftBound: DRIFT_BOUND }),
        ...(draw(true, false, false) && weights && { weights: { n2: 2 } }),
      };
      return { ...judgedZab(options, create), leases };
    },
  };
}
