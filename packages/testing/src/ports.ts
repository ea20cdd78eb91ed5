import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer, type Server } from 'node:net';
import { QuorateError, systemRuntime } from '@quorate/runtime';

/**
 * Below the ports that systems give to outgoing connections: one of those takes the port of a server while it is down, and
 * the server does not come back.
 */
const LOWEST = 10_000;
const HIGHEST = 32_000;

/** How far apart the ranges of {@link claimPorts} begin. */
const RANGE = 200;

/**
 * Ports of 127.0.0.1 at the given distances from `first`, or from the next free range behind it. They belong to this
 * process until it ends, even while nobody listens on them: it keeps the port on which the range begins.
 */
export async function claimPorts(first: number, distances: readonly number[]): Promise<number[]> {
  for (let start = first; start < LOWEST; start += RANGE) {
    const guard = await listenOn(start);
    if (guard === undefined) continue;
    const ports = distances.map((distance) => start + distance);
    const probes = await Promise.all(ports.map(listenOn));
    for (const probe of probes) probe?.close();
    if (probes.every((probe) => probe !== undefined)) {
      guard.unref();
      return ports;
    }
    guard.close();
  }
  throw new QuorateError('NO_FREE_PORTS', `all ports from ${String(first)} to ${String(LOWEST)} are taken`);
}

/** A server on a port, or `undefined` where the port is taken. */
async function listenOn(port: number): Promise<Server | undefined> {
  const server = createServer().listen(port, '127.0.0.1');
  try {
    await once(server, 'listening');
    return server;
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return undefined;
    throw error;
  }
}

/** Keeps the UDP port of a number until this process ends, as a sign to others. False if somebody has it. */
async function reserve(port: number): Promise<boolean> {
  const sign = createSocket('udp4').unref();
  try {
    const bound = once(sign, 'listening');
    sign.bind(port, '127.0.0.1');
    await bound;
    return true;
  } catch (error) {
    sign.close();
    if ((error as NodeJS.ErrnoException).code === 'EADDRINUSE') return false;
    throw error;
  }
}

/**
 * TCP ports of 127.0.0.1 that nobody listens on. No other caller gets them while this process lives, so a server finds its
 * port free after a slow start, and after a restart.
 */
export async function freePorts(count: number): Promise<number[]> {
  const servers = [];
  const ports = [];
  while (ports.length < count) {
    const port = LOWEST + Math.floor(systemRuntime.random() * (HIGHEST - LOWEST));
    if (!(await reserve(port))) continue;
    const server = await listenOn(port);
    if (server === undefined) continue;
    servers.push(server);
    ports.push(port);
  }
  await Promise.all(servers.map((server) => once(server.close(), 'close')));
  return ports;
}
