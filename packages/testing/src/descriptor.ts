import { existsSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import type { Command } from './supervised.js';

/** The servers that tests can ask for. `mysql` is MariaDB or MySQL. */
export type ServiceName =
  | 'postgres'
  | 'mysql'
  | 'redis'
  | 'rabbitmq'
  | 'nats'
  | 'mqtt'
  | 'kafka'
  | 'etcd'
  | 'mongodb'
  | 'pgbouncer'
  | 'sqs';

/** The place of a private instance. */
interface Place {
  /** The result of {@link ServiceDescriptor.locate}. */
  readonly program: string;
  /** An empty folder of its own. */
  readonly folder: string;
  /** Free ports on 127.0.0.1, as many as the descriptor asks for. */
  readonly ports: readonly [number, ...number[]];
  /** Settings of the server, over those of the descriptor. */
  readonly settings: Readonly<Record<string, string>>;
}

/** How a private instance is started and stopped. */
export interface Plan {
  /** Files to write into the folder before anything runs, by name. */
  readonly files?: Readonly<Record<string, string>>;
  /** Commands that fill the folder, run once. */
  readonly initialise?: readonly Command[];
  readonly run: Command;
  /** @defaultValue SIGTERM */
  readonly stopSignal?: NodeJS.Signals;
  /** Lets the server end once its clients have left. `stop()` tries it for a moment before `stopSignal`. */
  readonly drainSignal?: NodeJS.Signals;
  /** Runs after the server ended, to clean up what it leaves behind. */
  readonly cleanup?: Command;
}

/** Everything there is to know about one kind of server. A new kind is one file with one of these. */
export interface ServiceDescriptor {
  readonly name: ServiceName;
  /** The environment variable that holds the address of a server to use instead of starting one. */
  readonly variable: string;
  /** The Debian package that brings it, if there is one. */
  readonly debianPackage?: string;
  /** The formula of Homebrew that brings it. */
  readonly brewFormula: string;
  /** The package of conda-forge that brings it, if there is one. */
  readonly condaPackage?: string;
  /** Whether it is provided only when a test asks for it: few tests do, and most runs would install it in vain. */
  readonly onDemand?: boolean;
  /**
   * The number of ports that an instance needs.
   * @defaultValue 1
   */
  readonly ports?: number;
  /** Whether the server refuses to run as root. */
  readonly unprivileged?: boolean;
  /** The program, or the folder of its programs, when it is on this machine; given a folder, when it is in that one. */
  locate(folder?: string): string | undefined;
  /** How to run an instance in a place of its own. */
  plan(place: Place): Plan;
  /** The address of a private instance or a container that listens on 127.0.0.1. */
  url(port: number): string;
  /** Asks a server for its version; rejects while it cannot serve. */
  probe(url: string): Promise<string>;
}

/** Where Homebrew lives: as `brew shellenv` says, or else on Apple silicon, on Intel Macs and on Linux. */
export function homebrewPrefixes(): string[] {
  const own = process.env['HOMEBREW_PREFIX'] ?? '';
  return own === '' ? ['/opt/homebrew', '/usr/local', '/home/linuxbrew/.linuxbrew'] : [own];
}

/** The full path of an executable in one folder, or else on the PATH and in the folders for servers that it often lacks. */
export function which(name: string, folder?: string): string | undefined {
  const usual = [
    ...(process.env['PATH'] ?? '').split(delimiter),
    ...homebrewPrefixes().flatMap((prefix) => [join(prefix, 'bin'), join(prefix, 'sbin')]),
    '/usr/sbin',
  ];
  return (folder === undefined ? usual : [folder])
    .filter((one) => one !== '')
    .map((one) => join(one, name))
    .find((path) => existsSync(path));
}
