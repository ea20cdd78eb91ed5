// A proxy that gives librdkafka's mock cluster the accounts that it lacks. It answers SASL itself, and refuses requests with
// the error codes of https://kafka.apache.org/protocol. It knows only the versions of requests that KafkaJS sends.
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';

type Rights = Readonly<Record<'write' | 'read' | 'logIn', boolean>>;

const [PRODUCE, FIND_COORDINATOR, JOIN_GROUP, HEARTBEAT] = [0, 10, 11, 12];
const [SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE] = [17, 18, 36];
const [TOPIC_AUTHORIZATION_FAILED, GROUP_AUTHORIZATION_FAILED, SASL_AUTHENTICATION_FAILED] = [29, 30, 58];

const int = (bytes: number, value: number): Buffer => {
  const buffer = Buffer.alloc(bytes);
  buffer.writeIntBE(value, 0, bytes);
  return buffer;
};
const text = (value: string): Buffer => Buffer.concat([int(2, value.length), Buffer.from(value)]);
const framed = (...parts: Buffer[]): Buffer => {
  const body = Buffer.concat(parts);
  return Buffer.concat([int(4, body.length), body]);
};

/** Starts a gate before the broker at `host:port`. Without `read`, the account may not use any consumer group. */
export async function kafkaGate(broker: string, first: Rights) {
  let rights = first;
  const sockets = new Set<Socket>();
  const endAll = () => sockets.forEach((socket) => socket.destroy());
  const listener = createServer({ noDelay: true }, (client) => {
    const [host = '', port] = broker.split(':');
    const server = connect({ host, port: Number(port), noDelay: true });
    for (const socket of [client, server]) {
      sockets.add(socket);
      socket.on('error', () => undefined);
      socket.on('close', () => (sockets.delete(socket), client.destroy(), server.destroy()));
    }
    const versionRequests = new Set<number>();
    onFrames(client, (request) => {
      const answer = ownAnswer(request, rights);
      if (request.readInt16BE(0) === API_VERSIONS) versionRequests.add(request.readInt32BE(4));
      if (answer === undefined) server.write(framed(request));
      else client.write(framed(request.subarray(4, 8), ...answer));
    });
    onFrames(server, (response) => {
      client.write(versionRequests.delete(response.readInt32BE(0)) ? withSasl(response) : framed(response));
    });
  }).listen(0, '127.0.0.1');
  await once(listener, 'listening');
  return {
    port: (listener.address() as AddressInfo).port,
    allow(next: Rights): void {
      rights = next;
      if (!rights.logIn) endAll();
    },
    close: () =>
      new Promise<void>((resolve) => {
        listener.close(() => resolve());
        endAll();
      }),
  };
}

function onFrames(socket: Socket, receive: (frame: Buffer) => void): void {
  let rest = Buffer.alloc(0);
  socket.on('data', (bytes: Buffer) => {
    rest = Buffer.concat([rest, bytes]);
    while (rest.length >= 4 && rest.length >= 4 + rest.readInt32BE(0)) {
      const end = 4 + rest.readInt32BE(0);
      receive(rest.subarray(4, end));
      rest = rest.subarray(end);
    }
  });
}

/** Adds the two requests of SASL to the broker's list. */
function withSasl(response: Buffer): Buffer {
  const added = [SASL_HANDSHAKE, 1, 1, SASL_AUTHENTICATE, 0, 0].map((value) => int(2, value));
  return framed(
    response.subarray(0, 6),
    int(4, response.readInt32BE(6) + 2),
    ...added,
    response.subarray(10),
  );
}

/** The fields of the response, unless the request is for the broker. */
function ownAnswer(request: Buffer, { write, read, logIn }: Rights): Buffer[] | undefined {
  const key = request.readInt16BE(0);
  const [zero, none] = [int(4, 0), int(4, -1)];
  if (key === SASL_HANDSHAKE) return [int(2, 0), int(4, 1), text('PLAIN')];
  if (key === SASL_AUTHENTICATE)
    return logIn
      ? [int(2, 0), text(''), zero]
      : [
          int(2, SASL_AUTHENTICATION_FAILED),
          text('Authentication failed: Invalid username or password'),
          zero,
        ];
  if (key === PRODUCE && !write) return refusedProduce(request);
  if (read) return undefined;
  const refusal = [zero, int(2, GROUP_AUTHORIZATION_FAILED)];
  if (key === HEARTBEAT) return refusal;
  if (key === FIND_COORDINATOR) return [...refusal, text(''), none, text(''), none];
  if (key === JOIN_GROUP) return [...refusal, none, text(''), text(''), text(''), zero];
  return undefined;
}

/** Versions 5 to 7: an error for each partition of the request. */
function refusedProduce(request: Buffer): Buffer[] {
  let at = 8;
  const take = (bytes: number) => request.subarray(at, (at += bytes));
  const takeText = () => take(2 + Math.max(0, request.readInt16BE(at)));
  // The client's name, the transaction's name, acks and the time limit.
  takeText();
  takeText();
  take(6);
  const answer: Buffer[] = [];
  const each = (item: () => void) => {
    const count = take(4);
    answer.push(count);
    for (let left = count.readInt32BE(0); left > 0; left--) item();
  };
  each(() => {
    answer.push(takeText());
    each(() => {
      // Its offset, time and first offset are all -1.
      answer.push(take(4), int(2, TOPIC_AUTHORIZATION_FAILED), Buffer.alloc(24, 0xff));
      take(take(4).readInt32BE(0));
    });
  });
  return [...answer, int(4, 0)];
}
