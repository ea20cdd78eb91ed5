// The registry as the source of addresses for a link of `@quorate/transport`.
import { errorReporter, type ErrorReportOptions, optionNames, systemRuntime } from '@quorate/runtime';
import type { Naming } from './naming.js';

/** The part of a TCP link of `@quorate/transport` that is used. */
export interface PeerList {
  readonly setPeers: (peers: ReadonlyMap<string, string>) => void;
}

/**
 * Keeps the peers of a link equal to the instances of a service, until the naming is closed. Each node registers with its
 * node id as `id` and `host:port` as `address`. An address that the link refuses is reported, and the others are used.
 */
export function followPeers(
  link: PeerList,
  naming: Pick<Naming, 'watch'>,
  service: string,
  options: ErrorReportOptions = {},
): void {
  optionNames('followPeers', options, { onError: true, logger: true });
  const report = errorReporter(systemRuntime, options);
  let peers = new Map<string, string>();
  const use = (next: Map<string, string>): boolean => {
    try {
      link.setPeers(next);
      peers = next;
      return true;
    } catch (error) {
      report(error, `the link refuses an instance of ${service}`);
      return false;
    }
  };
  void (async () => {
    for await (const instances of naming.watch(service)) {
      const wanted = new Map(instances.map(({ id, address }) => [id, address]));
      if (use(wanted)) continue;
      use(new Map([...peers].filter(([id]) => wanted.has(id))));
      for (const [id, address] of wanted) if (peers.get(id) !== address) use(new Map(peers).set(id, address));
    }
  })();
}
