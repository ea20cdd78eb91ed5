// Whether somebody holds the session of a group. The holder subscribes to marker topics, and the server says of each message
// whether anybody has subscribed to it. That proves nothing while another client watches `#`, or on a server that never says
// so. There the holder is asked, and counts only if it answers.
import { deferred, randomId, type Runtime } from '@quorate/runtime';
import { settleWithin } from '@quorate/runtime/internal';
import type { Line } from './mqtt-line.js';

/** Finds the holders of sessions. */
export class Presence {
  constructor(
    readonly runtime: Runtime,
    /** The first level of all markers. */
    readonly root: string,
    readonly answerMs: number,
    /** Hears that the server does not tell who subscribes. */
    readonly unsure: () => void,
  ) {}

  /** Makes the line the holder of the markers, for as long as it is connected. */
  async hold(line: Line, markers: readonly string[]): Promise<void> {
    await line.listen(markers, (replyTo) => {
      if (replyTo.startsWith(`${this.root}/`) && /\/[\w-]+\/answer$/.test(replyTo) && !/[#+]/.test(replyTo))
        line.publish(replyTo, '').catch(() => undefined); // `lost` tells
    });
  }

  /** Whether each of the markers has a holder. */
  async isHeld(line: Line, markers: readonly string[]): Promise<boolean> {
    const unused = (): string => `${markers[0] ?? this.root}/${randomId(this.runtime)}`;
    // Before and after, because a watcher may come or go in between.
    const [before, ...others] = await Promise.all(
      [unused(), ...markers, unused()].map((topic) => line.publish(topic, '')),
    );
    const after = others.pop();
    if (others.includes(false)) return false;
    if (before === false && after === false) return true;
    this.unsure();
    const answers = markers.map((marker) => this.#ask(line, marker, `${unused()}/answer`));
    return !(await Promise.all(answers)).includes(false);
  }

  async #ask(line: Line, marker: string, replyTo: string): Promise<boolean> {
    const answered = deferred();
    await line.listen([replyTo], () => {
      answered.resolve();
    });
    await line.publish(marker, replyTo);
    const hasAnswered = await settleWithin(this.runtime, this.answerMs, answered.promise);
    await line.ignore(replyTo);
    return hasAnswered;
  }
}
