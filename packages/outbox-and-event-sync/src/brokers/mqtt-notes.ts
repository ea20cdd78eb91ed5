// A group's notes on crashes are the retained message of a topic. MQTT cannot compare and swap, so of two members that write at
// the same moment one is overwritten until it writes again. At worst a crash is not counted, or a harmless message runs alone.
import { type Deferred, deferred } from '@quorate/runtime';
import { BrokerError, type CrashRecord } from '@quorate/outbox-and-event-sync';
import type { Line } from './mqtt-line.js';

/** The record of a group's notes. Its calls must not overlap. */
export class MqttNotes implements CrashRecord {
  #line: Line | undefined;
  #text = '';
  #echo: Deferred<void> | undefined;

  constructor(
    readonly open: () => Promise<Line>,
    readonly topic: string,
    /** A topic that only this member uses. */
    readonly echoTopic: string,
    readonly keepMs: number,
  ) {}

  /** No packet says that a topic has no retained message. So this waits for a message of its own, which comes after it. */
  async read(): Promise<string> {
    const line = await this.#listening();
    const echo = (this.#echo = deferred());
    await Promise.all([line.publish(this.echoTopic, ''), line.answer(echo.promise)]);
    return this.#text;
  }

  async swap(expected: string, next: string): Promise<boolean> {
    if (this.#line === undefined || this.#text !== expected) return false;
    const properties = { messageExpiryInterval: Math.ceil(this.keepMs / 1_000) };
    await this.#line.publish(this.topic, next, { retain: true, properties });
    return true;
  }

  async close(): Promise<void> {
    const line = this.#line;
    this.#line = undefined;
    await line?.close();
  }

  async #listening(): Promise<Line> {
    if (this.#line?.lost.aborted === false) return this.#line;
    const line = (this.#line = await this.open());
    this.#text = '';
    try {
      if (line.connack.properties?.retainAvailable === false)
        throw new BrokerError(
          'BROKER_UNSUPPORTED',
          'the MQTT server keeps no retained messages, so crashes of handlers are not counted; turn them on',
        );
      await line.listen([this.topic], (text) => {
        this.#text = text;
      });
      await line.listen([this.echoTopic], () => this.#echo?.resolve());
    } catch (error) {
      await this.close();
      throw error;
    }
    return line;
  }
}
