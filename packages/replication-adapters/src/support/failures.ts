import { errorReporter, type ErrorReportOptions } from '@quorate/runtime';
import { type Transport, TransportError } from '@quorate/transport';
import { StaleWriterError } from '../errors.js';
import { replicationEvents } from '../events.js';

/** Reports a failure in the background of a node, which goes on. */
export type FailureReporter = (error: unknown) => void;

/** Reports failures as the event `failed`, and to the `onError` and `logger` of the user. */
export function failureReporter(
  options: ErrorReportOptions,
  group: string,
  { self: node, runtime }: Transport,
): FailureReporter {
  const report = errorReporter(runtime, options);
  return (error) => {
    // Peers come and go, and the transport reports that.
    if (error instanceof TransportError) return;
    replicationEvents.failed.publish({ group, node, error });
    // Another candidate was quicker, as happens in elections.
    if (error instanceof StaleWriterError) return;
    report(error, `replicating group ${JSON.stringify(group)} on ${node} was interrupted`);
  };
}
