import { choiceOption } from '@quorate/runtime';
import type { ByteWriter } from '@quorate/runtime/bytes';
import {
  type DecodeOptions,
  type Key,
  md5,
  type NodeSpec,
  type PlacementChange,
  type PlacementNode,
  type PlacementOptions,
  type PlacementState,
  PlacementTooLargeError,
  type RangedPlacement,
  TokenPlacement,
} from '@quorate/hash-ring';
import {
  buildPoints,
  changeMembers,
  md5Words,
  placementOptionNames,
  pointEnds,
  type Points,
  readSnapshot,
  resolveNodes,
  resolveOptions,
  slotAt,
  walkSlots,
} from '@quorate/hash-ring/internal';

/** The client whose points a {@link Ketama} computes. */
export type KetamaClient = 'libketama' | 'libmemcached';

/** Options of {@link createKetama}. The hash is always MD5 without a seed, as ketama requires. */
export interface KetamaOptions extends Pick<PlacementOptions, 'epoch'> {
  /**
   * The client that the placement must agree with.
   *
   * - `libketama`: R. Jones' original
   * - `libmemcached`: libmemcached with weighted ketama, and twemproxy (nutcracker). They leave the port 11211 out of a
   *   server's name, and for some numbers of servers give each one digest less
   * @defaultValue 'libketama'
   */
  readonly client?: KetamaClient;
}

/** Digests per server of average weight; each digest gives four points. */
const DIGESTS_PER_SERVER = 40;
const MAX_NODES = 25_000;

/** In the order of their numbers in snapshots. Append only. */
const CLIENTS: readonly KetamaClient[] = ['libketama', 'libmemcached'];

const encoder = new TextEncoder();

/**
 * Ketama as libketama computes it, to the last point: the same keys on the same servers as the memcached clients that are
 * built on it. {@link KetamaOptions.client} selects clients that compute it differently.
 *
 * The number of points of a server depends on its share of the total weight, rounded down after arithmetic in 32-bit
 * floats. So a change of one server's weight, and sometimes a new server, shifts a few points of the others. Use the ring,
 * which moves less, unless other clients require ketama.
 *
 * Servers are sorted by id before points are laid, and equal points are ordered by id; the C libraries leave that order to
 * qsort. Ids that libketama would truncate (22 bytes and longer) are used whole.
 */
export class Ketama extends TokenPlacement implements RangedPlacement {
  readonly strategy = 'ketama';
  readonly client: KetamaClient;
  readonly #points: Points;

  /** Use {@link createKetama} or {@link decodeKetama}. @internal */
  constructor(state: PlacementState, client: KetamaClient = 'libketama') {
    super(state);
    this.client = client;
    if (state.nodes.length > MAX_NODES) {
      throw new PlacementTooLargeError(
        `${String(state.nodes.length)} servers; ${String(MAX_NODES)} are the most`,
      );
    }
    this.#points = buildPoints(
      tokensOf(state.nodes, client),
      state.nodes.map(({ id }) => id),
    );
  }

  /** The number of points on the circle; libketama's `numpoints`. */
  get points(): number {
    return this.#points.count;
  }

  override get(key: Key): string | undefined {
    return this.#points.count === 0 ? undefined : this.nodes[slotAt(this.#points, this.token(key))]?.id;
  }

  rangeEnds(): Uint32Array {
    return pointEnds(this.#points);
  }

  override with(change: PlacementChange): Ketama {
    const changes = changeMembers(this.nodes, change, 'any');
    return changes === undefined ? this : new Ketama(this.next(changes.nodes), this.client);
  }

  override walk(token: number, visit: (node: PlacementNode) => boolean): void {
    walkSlots(this.#points, token, (slot) => {
      const node = this.nodes[slot];
      return node !== undefined && visit(node);
    });
  }

  /** Writes nothing for libketama, as before there was a choice. */
  protected override writeParameters(writer: ByteWriter): void {
    if (this.client !== 'libketama') writer.u8(CLIENTS.indexOf(this.client));
  }
}

/**
 * A ketama continuum of these servers. `id` is the server's address as the other clients spell it, such as
 * `10.0.1.1:11211`, and `weight` its memory, in any unit.
 */
export function createKetama(nodes: Iterable<string | NodeSpec> = [], options: KetamaOptions = {}): Ketama {
  placementOptionNames('createKetama', options, { client: true, epoch: true });
  const { epoch } = resolveOptions(options);
  const client = choiceOption('client', options.client ?? 'libketama', CLIENTS);
  return new Ketama({ nodes: resolveNodes(nodes, 'any'), hash: md5, seed: 0, epoch }, client);
}

/** Reads a placement that {@link Ketama.toBytes} wrote. Throws `MALFORMED_BYTES` for anything else. */
export function decodeKetama(bytes: Uint8Array, options: DecodeOptions = {}): Ketama {
  const { state, parameters } = readSnapshot(bytes, 'ketama', options, (reader) => {
    if (reader.remaining === 0) return 'libketama';
    const client = reader.u8();
    return (client > 0 ? CLIENTS[client] : undefined) ?? reader.fail(`ketama client ${String(client)}`);
  });
  return new Ketama(state, parameters);
}

function tokensOf(nodes: readonly PlacementNode[], client: KetamaClient): Uint32Array[] {
  const servers = nodes.filter(({ weight }) => weight > 0).length;
  const total = nodes.reduce((sum, { weight }) => sum + weight, 0);
  return nodes.map(({ id, weight }) => {
    const share = weight === 0 ? 0 : Math.fround(Math.fround(weight) / Math.fround(total));
    const digests = client === 'libketama' ? digestsOf(share, servers) : digestsInFloats(share, servers);
    const name = client === 'libketama' ? id : id.replace(/:11211$/, '');
    const tokens = new Uint32Array(4 * digests);
    for (let i = 0; i < digests; i++) tokens.set(md5Words(encoder.encode(`${name}-${String(i)}`)), 4 * i);
    return tokens;
  });
}

/** `floorf(pct * 40.0 * (float)servers)`: the product is in doubles, and floorf first rounds it to a float. */
function digestsOf(share: number, servers: number): number {
  return Math.floor(Math.fround(share * DIGESTS_PER_SERVER * servers));
}

/** `floorf((float)(pct * 160 / 4 * (float)servers + 0.0000000001))`: each product is rounded to a float. */
function digestsInFloats(share: number, servers: number): number {
  const perServer = Math.fround(Math.fround(share * 4 * DIGESTS_PER_SERVER) / 4);
  return Math.floor(Math.fround(Math.fround(perServer * servers) + 1e-10));
}
