import { spawn } from 'node:child_process';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { mavenClassPath } from '@quorate/testing/bench';

const ARTIFACTS = ['org.apache.kafka:kafka-clients:4.1.1', 'org.slf4j:slf4j-nop:1.7.36'];
const FLAGS = ['-Xmx128m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData'];

/** Apache's own producer, in a process that ends with its input. */
export async function javaProducer(brokers: string[], topic: string) {
  const source = join(import.meta.dirname, 'Producer.java');
  const args = [...FLAGS, '-cp', await mavenClassPath(ARTIFACTS), source, brokers.join(), topic];
  const child = spawn('java', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    /** Writes one transaction, and returns `partition:offset` for each record. */
    async write(
      end: 'commit' | 'abort',
      records: readonly (readonly [key: string, n: number])[],
    ): Promise<string[]> {
      child.stdin.write(`${end} ${topic} ${records.map((one) => one.join('=')).join(' ')}\n`);
      const answer = await answers.next();
      if (answer.done === true) throw new Error('the producer in Java has ended');
      return answer.value.split(' ');
    },
    [Symbol.dispose]: () => void child.kill('SIGKILL'),
  };
}
