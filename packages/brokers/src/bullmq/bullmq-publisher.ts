/**
 * Jobs of BullMQ from the outbox: a job exists if and only if your transaction committed.
 *
 * @packageDocumentation
 */
import type { Message, PublishBatch, Topics } from '@quorate/outbox';
import { optionNames } from '@quorate/runtime';

/** The method of a `Queue` of `bullmq` that the publisher calls. */
export interface JobQueue {
  addBulk(
    jobs: { name: string; data: unknown; opts: { jobId: string } & Readonly<Record<string, unknown>> }[],
  ): Promise<unknown>;
}

/** Options of {@link bullmqPublisher}. */
export interface BullmqPublisherOptions<T extends object = Topics> {
  /** More options of each job, such as `attempts`, `delay` or `priority`. */
  readonly job?: (message: Message<T>) => Readonly<Record<string, unknown>>;
}

/**
 * Publishes events as jobs, to be handled by the `Worker` of BullMQ that you have:
 * `createRelay({ db, publish: bullmqPublisher(queue) })`. A job has the topic as its name, the payload as its data, and the
 * event's id: BullMQ adds it once, however often the relay has to repeat itself, while it keeps the job. Jobs of a key are
 * added in their order; a worker with a `concurrency` above one does not keep it.
 */
export function bullmqPublisher<T extends object = Topics>(
  queue: JobQueue,
  options: BullmqPublisherOptions<T> = {},
): PublishBatch<T> {
  optionNames('bullmqPublisher', options, { job: true });
  const { job } = options;
  return async (messages) => {
    const jobs = messages.map((message) => ({
      name: message.topic,
      data: message.payload,
      opts: { ...job?.(message), jobId: jobIdOf(message.id) },
    }));
    // BullMQ adds all or none of them.
    await queue.addBulk(jobs);
    return messages.map(() => 'published');
  };
}

/** BullMQ refuses ids with a colon, and those that are numbers. */
function jobIdOf(id: string): string {
  const encoded = id.replaceAll('%', '%25').replaceAll(':', '%3A');
  return /^\d+$/.test(encoded) ? `%3${encoded}` : encoded;
}
