import { BrokerError } from '@quorate/brokers';
import { describeError } from '@quorate/runtime';

/** The failure of a request whose outcome is unknown, with the error of the broker's client. */
export function unavailable(message: string, cause: unknown): BrokerError {
  return new BrokerError('BROKER_UNAVAILABLE', `${message}: ${describeError(cause)}`, { cause });
}
