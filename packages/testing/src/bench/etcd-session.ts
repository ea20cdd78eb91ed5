import { once } from 'node:events';
import { type ClientHttp2Session, connect, constants } from 'node:http2';
import { ByteWriter } from '@quorate/runtime/bytes';

/**
 * Puts into etcd: hand-written gRPC over one HTTP/2 session. That is less work on this side than any library does, so
 * that etcd is what is measured.
 */
export async function connectEtcd(port: number): Promise<(key: string, value: Uint8Array) => Promise<void>> {
  const call = await connectEtcdCalls(port);
  // `PutRequest { bytes key = 1; bytes value = 2 }`
  return (key, value) =>
    call('KV/Put', new ByteWriter(300).u8(0x0a).string(key).u8(0x12).bytes(value).finish());
}

/** Calls a method such as `KV/Range` with a message in Protocol Buffers, and passes the bytes of the answer to `onData`. */
export type EtcdCall = (
  method: string,
  message: Uint8Array,
  onData?: (bytes: Buffer) => void,
) => Promise<void>;

/** Opens a session for any calls. It ends with the server. */
export async function connectEtcdCalls(port: number): Promise<EtcdCall> {
  const session = connect(`http://127.0.0.1:${port}`);
  await once(session, 'connect');
  // The calls report a server that is gone.
  session.on('error', () => undefined);
  return (method, message, onData) =>
    send(session, method, new ByteWriter(300).u8(0).u32(message.length).raw(message).finish(), onData);
}

function send(
  session: ClientHttp2Session,
  method: string,
  body: Uint8Array,
  onData: Parameters<EtcdCall>[2],
): Promise<void> {
  return new Promise((resolve, reject) => {
    const stream = session.request({
      [constants.HTTP2_HEADER_METHOD]: 'POST',
      [constants.HTTP2_HEADER_PATH]: `/etcdserverpb.${method}`,
      [constants.HTTP2_HEADER_CONTENT_TYPE]: 'application/grpc',
      [constants.HTTP2_HEADER_TE]: 'trailers',
    });
    let status: unknown;
    stream.on('trailers', (headers: Readonly<Record<string, unknown>>) => {
      status = headers['grpc-status'];
    });
    stream.on('error', reject);
    stream.on('end', () => {
      if (status === '0') resolve();
      else reject(new Error(`etcd answered with status ${String(status)}`));
    });
    if (onData === undefined) stream.resume();
    else stream.on('data', onData);
    stream.end(body);
  });
}
