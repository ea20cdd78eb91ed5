/** Keeps environments apart on one server, whatever the broker: the driver sees each topic and group as `<namespace>.<name>`. */
import { InvalidOptionError } from '@quorate/runtime';
import type { BrokerDriver, BrokerRecord } from '../contract.js';

/** The name of a topic or a group on the server. */
export function inNamespace(namespace: string | undefined, name: string): string {
  return namespace === undefined ? name : `${namespace}.${name}`;
}

/** The same driver, confined to a namespace. Throws `InvalidOptionError` for a name that some broker would not take. */
export function namespaced(driver: BrokerDriver, namespace: string | undefined): BrokerDriver {
  if (namespace === undefined) return driver;
  if (typeof namespace !== 'string' || !/^[\w-]{1,32}$/.test(namespace))
    throw new InvalidOptionError('namespace', namespace, 'up to 32 letters, digits, "-" and "_"');
  const outer = (name: string): string => inNamespace(namespace, name);
  const isOurs = (name: string): boolean => name.startsWith(outer(''));
  const inner = (name: string): string => (isOurs(name) ? name.slice(outer('').length) : name);
  const sent = (record: BrokerRecord): BrokerRecord => ({ ...record, topic: outer(record.topic) });
  const received = (record: BrokerRecord): BrokerRecord => ({ ...record, topic: inner(record.topic) });
  const { name, capabilities, maxLetterBytes, waitingEnds, mailboxes, leases } = driver;
  const [covers, groups, missing, crashRecord, lag, waiting, redrive, remove, attend, health] = [
    driver.covers?.bind(driver),
    driver.groups?.bind(driver),
    driver.missing?.bind(driver),
    driver.crashRecord?.bind(driver),
    driver.lag?.bind(driver),
    driver.waiting?.bind(driver),
    driver.redrive?.bind(driver),
    driver.remove?.bind(driver),
    driver.attend?.bind(driver),
    driver.health?.bind(driver),
  ];
  return {
    name,
    capabilities,
    publish: (records, signal) => driver.publish(records.map(sent), signal),
    declare: (topics, group, ordered) => driver.declare(topics.map(outer), outer(group), ordered),
    consume: (request) =>
      driver.consume({
        ...request,
        topics: request.topics.map(outer),
        group: outer(request.group),
        deliver: (delivery) => {
          request.deliver({ ...delivery, record: received(delivery.record) });
        },
      }),
    close: (signal) => driver.close(signal),
    ...(health && { health }),
    ...(maxLetterBytes !== undefined && { maxLetterBytes }),
    ...(waitingEnds !== undefined && { waitingEnds }),
    ...(mailboxes && {
      mailboxes: { ...mailboxes, open: (team, ...rest) => mailboxes.open(`${namespace}-${team}`, ...rest) },
    }),
    ...(leases && {
      leases: { leaseMs: leases.leaseMs, open: (one) => leases.open(outer(one)), storedTopic: outer },
    }),
    ...(covers && { covers: (pattern, topic) => covers(outer(pattern), outer(topic)) }),
    ...(groups && {
      groups: async () =>
        (await groups())
          .filter(([group]) => isOurs(group))
          .map(([group, topic]) => [inner(group), inner(topic)]),
    }),
    ...(missing && {
      missing: async (topics, group) => (await missing(topics.map(outer), outer(group))).map(inner),
    }),
    ...(crashRecord && { crashRecord: (group, keepMs) => crashRecord(outer(group), keepMs) }),
    ...(lag && { lag: (topics, group) => lag(topics.map(outer), outer(group)) }),
    ...(waiting && {
      async *waiting(topic, group) {
        for await (const one of waiting(outer(topic), outer(group)))
          yield { ...one, record: received(one.record) };
      },
    }),
    ...(redrive && { redrive: (record, group) => redrive(sent(record), outer(group)) }),
    ...(remove && { remove: (topics, group) => remove(topics.map(outer), outer(group)) }),
    ...(attend && { attend: (topics, group, database) => attend(topics.map(outer), outer(group), database) }),
  };
}
