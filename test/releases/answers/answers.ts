// The answers that programs read: those of HTTP routes, and the output of commands with `--json`.
//
// A release's golden file has the status and the fields of each of its answers. A later release gets the same calls, and may only
// add fields. Values are left to the tests of each package.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Site } from '../site.js';

/** By call, its facts: lines such as `status 200` and `.parts.relay.since string`. */
export type Facts = Readonly<Record<string, readonly string[]>>;

interface Output {
  readonly out: (line: string) => void;
  readonly error: (line: string) => void;
}

/** The entry of a program. */
export type Main = (args: readonly string[], output: Output) => Promise<number>;

/** The path and type of every field in a JSON value. The items of an array share a path. */
function fieldsOf(value: unknown, path = ''): string[] {
  // A field without a value says nothing about its type.
  if (value === null || value === undefined) return [];
  if (typeof value !== 'object') return [`${path} ${typeof value}`];
  if (Array.isArray(value)) return [`${path} array`, ...value.flatMap((item) => fieldsOf(item, `${path}[]`))];
  return [
    `${path} object`,
    ...Object.entries(value).flatMap(([name, one]) => fieldsOf(one, `${path}.${name}`)),
  ];
}

/** The facts of a release that no longer hold. */
export function lostFacts(release: Facts, now: Facts): string[] {
  return Object.entries(release).flatMap(([call, facts]) =>
    facts.filter((fact) => now[call]?.includes(fact) !== true).map((fact) => `${call}: ${fact}`),
  );
}

/** Makes calls, and collects the facts of their answers. */
export class Answers {
  readonly facts: Record<string, string[]> = {};
  readonly #site: Site;
  readonly #placeholders = new Map<string, string>();

  constructor(site: Site) {
    this.#site = site;
  }

  /** Returns a placeholder for a text that differs between runs, such as an address or an id. Calls take it in place of the text. */
  placeholder(name: string, text: string): string {
    this.#placeholders.set(`<${name}>`, text);
    return `<${name}>`;
  }

  /** Serves a handler on a free port until the end, and returns the placeholder of its address. */
  async serve(name: string, handler: RequestListener): Promise<string> {
    const server = createServer(handler).listen(0, '127.0.0.1');
    await once(server, 'listening');
    this.#site.atEnd(() => {
      server.close().closeAllConnections();
    });
    return this.placeholder(name, `http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }

  /** Sends a request such as `GET <inspector>/?panels`. Of a stream, the first message counts. */
  async request(
    call: string,
    status: number,
    headers: Record<string, string> = {},
    body?: object,
  ): Promise<void> {
    const [method = '', url = ''] = this.#filled(call).split(' ');
    const response = await fetch(url, {
      method,
      headers,
      redirect: 'manual',
      ...(body && { body: JSON.stringify(body) }),
    });
    const [type = 'none'] = response.headers.get('content-type')?.split(';') ?? [];
    const isStream = type === 'text/event-stream' || type === 'application/x-ndjson';
    const text = isStream ? (await firstLine(response)).replace(/^data: /, '') : await response.text();
    assert.equal(response.status, status, `${call}: ${text}`);
    const fields = /^[[{]/.test(text) && type !== 'text/javascript' ? fieldsOf(JSON.parse(text)) : [];
    this.#note(`${call} (${status})`, [`type ${type}`, ...fields]);
  }

  /** Runs a command such as `quorate-saga list --database <db>` with `--json`. */
  async run(main: Main, call: string, exitCodes: readonly number[] = [0]): Promise<void> {
    const args = call
      .split(' ')
      .slice(1)
      .map((one) => this.#filled(one));
    const [printed, errors]: [string[], string[]] = [[], []];
    const code = await main([...args, '--json'], {
      out: (line) => printed.push(line),
      error: (line) => errors.push(line),
    });
    assert.ok(exitCodes.includes(code), `${call} ended with ${code}: ${errors.join('\n')}`);
    const output: unknown = JSON.parse(printed[0] ?? errors.at(-1) ?? '');
    // `quorate-saga export` answers with a text that is JSON itself.
    const inner =
      typeof output === 'string' && output.startsWith('[{') ? fieldsOf(JSON.parse(output), 'text') : [];
    this.#note(call, [...fieldsOf(output), ...inner]);
  }

  #filled(text: string): string {
    return text.replaceAll(/<[\w-]+>/g, (name) => this.#placeholders.get(name) ?? name);
  }

  #note(call: string, facts: readonly string[]): void {
    const general = facts.map((fact) =>
      [...this.#placeholders].reduce((line, [name, text]) => line.replaceAll(text, name), fact).trim(),
    );
    this.facts[call] = [...new Set([...(this.facts[call] ?? []), ...general])].sort();
  }
}

async function firstLine({ body }: Response): Promise<string> {
  let text = '';
  for await (const part of body?.pipeThrough(new TextDecoderStream()) ?? []) {
    text += part;
    if (text.includes('\n')) break;
  }
  return text.slice(0, text.indexOf('\n'));
}
