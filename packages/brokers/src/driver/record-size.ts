import type { BrokerRecord } from '../contract.js';

/** The bytes of payload and headers, which a broker's `maxBytes` limits. */
export function sizeOf({ payload, headers }: BrokerRecord): number {
  let bytes = Buffer.byteLength(payload);
  for (const [name, value] of Object.entries(headers))
    bytes += Buffer.byteLength(name) + Buffer.byteLength(value);
  return bytes;
}

/** The rough overhead of a waiting message: its promises and the client's objects. */
const OVERHEAD_BYTES = 2_048;

/** The memory that a waiting message takes, which `maxBlockedBytes` limits. */
export function memoryOf(record: BrokerRecord): number {
  return sizeOf(record) + OVERHEAD_BYTES;
}
