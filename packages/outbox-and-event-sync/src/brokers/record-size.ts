import type { BrokerRecord } from './contract.js';

/** The bytes of payload and headers, which a broker's `maxBytes` limits. */
export function sizeOf({ payload, headers }: BrokerRecord): number {
  let bytes = Buffer.byteLength(payload);
  for (const [name, value] of Object.entries(headers))
    bytes += Buffer.byteLength(name) + Buffer.byteLength(value);
  return bytes;
}
