/**
 * The hash whose remainder is the partition of a key in Java's client: MurmurHash2 (Appleby) with Kafka's seed, without its
 * sign. The clients for Node each have another default, so that a change of client would move keys and break their order.
 */
export function keyHash(key: Buffer): number {
  const mix = (value: number): number => Math.imul(value, 0x5bd1e995);
  const tail = key.length % 4;
  let hash = 0x9747b28c ^ key.length;
  for (let at = 0; at < key.length - tail; at += 4) {
    const word = mix(key.readInt32LE(at));
    hash = mix(hash) ^ mix(word ^ (word >>> 24));
  }
  if (tail > 0) hash = mix(hash ^ key.readUIntLE(key.length - tail, tail));
  hash = mix(hash ^ (hash >>> 13));
  return (hash ^ (hash >>> 15)) & 0x7fffffff;
}
