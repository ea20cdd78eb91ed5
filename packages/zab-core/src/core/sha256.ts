// SHA-256 after FIPS 180-4, for the name of a quorum. The core also runs in browsers, which have no synchronous one.

type State = [number, number, number, number, number, number, number, number];

const rotate = (word: number, bits: number): number => (word >>> bits) | (word << (32 - bits));
/** The first 32 bits behind the point. */
const fraction = (value: number): number => ((value % 1) * 2 ** 32) >>> 0;

/** The hash of a text in UTF-8, as hexadecimal digits. */
export function sha256(text: string): string {
  const primes: number[] = [];
  for (let next = 2; primes.length < 64; next++)
    if (primes.every((prime) => next % prime !== 0)) primes.push(next);
  const message = padded(new TextEncoder().encode(text));
  let hash = primes.slice(0, 8).map((prime) => fraction(Math.sqrt(prime)));
  for (let block = 0; block < message.byteLength; block += 64) {
    const words: number[] = [];
    let state = hash;
    for (const [round, prime] of primes.entries()) {
      const word = round < 16 ? message.getUint32(block + 4 * round) : nextWord(words);
      words.push(word);
      const [a, b, c, d, e, f, g, h] = state as State;
      const first =
        h +
        (rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)) +
        ((e & f) ^ (~e & g)) +
        fraction(Math.cbrt(prime)) +
        word;
      const second = (rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)) + ((a & b) ^ (a & c) ^ (b & c));
      state = [(first + second) | 0, a, b, c, (d + first) | 0, e, f, g];
    }
    hash = hash.map((word, at) => (word + (state[at] ?? 0)) >>> 0);
  }
  return hash.map((word) => word.toString(16).padStart(8, '0')).join('');
}

function nextWord(words: readonly number[]): number {
  const back = (steps: number): number => words.at(-steps) ?? 0;
  const mix = (word: number, x: number, y: number, z: number): number =>
    rotate(word, x) ^ rotate(word, y) ^ (word >>> z);
  return (back(16) + mix(back(15), 7, 18, 3) + back(7) + mix(back(2), 17, 19, 10)) | 0;
}

function padded(bytes: Uint8Array): DataView {
  const blocks = new Uint8Array(Math.ceil((bytes.length + 9) / 64) * 64);
  blocks.set([...bytes, 0x80]);
  const view = new DataView(blocks.buffer);
  view.setBigUint64(blocks.length - 8, BigInt(bytes.length * 8));
  return view;
}
