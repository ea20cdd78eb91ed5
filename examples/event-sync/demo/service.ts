import { awsSettings } from '@quorate/testing/aws';
import { endWithParent } from '@quorate/testing/child';
import { brokers, openSqs } from '../src/brokers.ts';

/** The orders that `main.ts` gives a service. */
export interface ServiceArguments {
  readonly database: string;
  readonly broker: string;
  readonly brokerUrl: string;
  /** A name of this run. */
  readonly run: string;
  /** The number of changes that the catalogue makes. */
  readonly changes: number;
}

/** The arguments of this process, and its connection to the broker. It ends with the process that started it. */
export async function serviceArguments() {
  const given = JSON.parse(process.argv[2] ?? '{}') as ServiceArguments;
  endWithParent();
  const { brokerUrl: url, run } = given;
  const broker = await (given.broker === 'sqs'
    ? openSqs(awsSettings(url, 'sqs'), awsSettings(url, 'sns'), `quorate-test-${run}`)
    : brokers[given.broker]?.open(url, run));
  if (broker === undefined) throw new Error(`there is no broker ${given.broker}`);
  return { ...given, broker };
}
