// Clients of the emulator, or of the service in `SQS_URL`.
import type { SqsClients } from '@quorate/brokers/sqs';
import { SNSClient } from '@aws-sdk/client-sns';
import { SQSClient } from '@aws-sdk/client-sqs';
import { awsSettings } from '@quorate/testing/aws';

/** The start of all names that the tests leave in an account. */
export const PREFIX = 'quorate-test';

export function sqsClients(
  url: string,
  relays: { sqs?: string; sns?: string } = {},
): SqsClients & Disposable {
  const sqs = new SQSClient(awsSettings(url, 'sqs', relays.sqs));
  const sns = new SNSClient(awsSettings(url, 'sns', relays.sns));
  return {
    sqs,
    sns,
    [Symbol.dispose]() {
      sqs.destroy();
      sns.destroy();
    },
  };
}
