import { functionOption, InvalidOptionError, optionNames } from '@quorate/runtime';

/** The format of a topic whose values are not JSON, such as Avro or Protobuf. Tombstones never reach `decode`. */
export interface KafkaCodec {
  /** Turns a payload into a value. If it throws, publishing that message fails. Without it payloads are sent as JSON. */
  encode?(payload: unknown): Uint8Array | Promise<Uint8Array>;
  /**
   * Turns a value into a payload, or a promise of one. If it throws, the attempt fails as if the handler had thrown, so a short
   * outage of a schema registry makes no dead letters. Without it values are read as JSON.
   */
  decode?(value: Buffer): unknown;
}

/** Checks the option `codecs`. */
export function codecsOption(codecs: unknown = {}): ReadonlyMap<string, KafkaCodec> {
  if (Object.prototype.toString.call(codecs) !== '[object Object]')
    throw new InvalidOptionError('codecs', codecs, 'an object with a codec for each topic');
  const byTopic = new Map(Object.entries(codecs as Record<string, KafkaCodec>));
  for (const [topic, codec] of byTopic) {
    const place = `codecs[${JSON.stringify(topic)}]`;
    optionNames(place, codec, { encode: true, decode: true });
    for (const [name, one] of Object.entries(codec))
      if (one !== undefined) functionOption<unknown>(`${place}.${name}`, one);
  }
  return byTopic;
}
