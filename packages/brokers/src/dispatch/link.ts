// A link joins the dispatcher of a group and one worker. Mailboxes may lose texts, so a link numbers them. At the first gap it
// is broken: the worker gives up its messages and leaves, and gets a new link.
import type { BrokerRecord } from '../contract.js';

/** A frame from the dispatcher. The first of a link is empty, and offers it. */
export interface Order {
  readonly messages?: readonly (readonly [number: number, record: BrokerRecord, redelivered?: true])[];
  /** Asks the worker to say that it has got this frame. No more messages come until then. */
  readonly confirm?: boolean;
  /** Returns a ping, which renews the worker's lease. */
  readonly pong?: number;
  /** Ends the link. `recall` lets running handlers finish, and `abort` aborts their signals. */
  readonly end?: 'recall' | 'abort';
}

/** A frame from a worker. */
export interface Report {
  /** The worker's clock. The first ping says that it is ready. */
  readonly ping?: number;
  /** Answers `confirm`. */
  readonly confirmed?: boolean;
  /** The keys that have failed there. */
  readonly blocked?: readonly string[];
  /** The numbers of messages that the group is done with. */
  readonly done?: readonly number[];
  /** `leaving`: it begins nothing new. `left`: it has also finished or given up all that it had. */
  readonly state?: 'leaving' | 'left';
}

/** A worker's last frame. It also counts on a broken link. */
export const LEFT: Report = { state: 'left' };

/** The first line of each text on a link. */
export interface LinkHeader {
  readonly link: string;
  readonly from: string;
  readonly to: 'dispatcher' | 'worker';
  readonly n: number;
  readonly isLast: boolean;
}

/** One end of a link. */
export class Link<Out, In> {
  #sent = 0;
  #received = 0;
  #partial = '';

  constructor(
    readonly header: Pick<LinkHeader, 'link' | 'from' | 'to'>,
    /** The member at the other end. */
    readonly peer: string,
    readonly post: {
      readonly maxCharacters: number;
      readonly send: (member: string, text: string) => void;
    },
  ) {}

  /** Sends a frame, in parts if it is long. */
  send(frame: Out): void {
    const text = JSON.stringify(frame);
    for (let from = 0; from < text.length;) {
      let to = from + this.post.maxCharacters;
      // Half of a surrogate pair would not survive UTF-8.
      if ((text.codePointAt(to - 1) ?? 0) > 0xffff) to--;
      const header: LinkHeader = { ...this.header, n: this.#sent++, isLast: to >= text.length };
      this.post.send(this.peer, `${JSON.stringify(header)}\n${text.slice(from, to)}`);
      from = to;
    }
  }

  /** Sends the empty first frame, or sends it again. */
  offer(): void {
    const header: LinkHeader = { ...this.header, n: 0, isLast: true };
    this.#sent = Math.max(1, this.#sent);
    this.post.send(this.peer, `${JSON.stringify(header)}\n{}`);
  }

  /** Takes a part, and returns the frame that it completes. */
  receive({ link, n, isLast }: LinkHeader, part: string): In | 'broken' | undefined {
    if (link !== this.header.link || n < this.#received) return undefined;
    if (n > this.#received) return 'broken';
    this.#received++;
    const text = this.#partial + part;
    this.#partial = isLast ? '' : text;
    return isLast ? (JSON.parse(text) as In) : undefined;
  }
}
