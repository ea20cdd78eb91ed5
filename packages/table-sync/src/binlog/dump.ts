/** Asks a server for its binary log. */

const COM_BINLOG_DUMP = 0x12;
/**
 * MariaDB then sends its Annotate_rows events, without whose lengths the offsets in a transaction cannot be counted. MySQL takes the
 * same flag as the wish for heartbeats with offsets of 64 bits.
 */
const FLAGS = 2;
/** The offset of a file's first event, which comes after four magic bytes. */
export const FIRST_OFFSET = 4;

/** The statement that prepares a connection for {@link dumpRequest}. A server with nothing to send then sends heartbeats. */
export function dumpSettings(isMariadb: boolean, heartbeatMs: number): string {
  const nanoseconds = `${Math.max(1, Math.round(heartbeatMs))}000000`;
  // The checksum applies to the first event. After it, each file has its own setting.
  const common = (prefix: string): string =>
    `@${prefix}_binlog_checksum = 'CRC32', @${prefix}_heartbeat_period = ${nanoseconds}`;
  // MariaDB replaces its GTID events for a replica below capability 4. MySQL renamed its variables in 8.0.26.
  return `set ${common('master')}, ${isMariadb ? '@mariadb_slave_capability = 4' : common('source')}`;
}

/** The offset from which the server is asked to send. The request has 32 bits for it, so a later one is reached from the file's start. */
export function requestedOffset(offset: number): number {
  return offset < 2 ** 32 ? offset : FIRST_OFFSET;
}

/** The packet that starts the log. The server ends any other connection that reads with the same `serverId`, which must not be 0. */
export function dumpRequest(
  start: { readonly file: string; readonly offset: number },
  serverId: number,
): Buffer {
  const packet = Buffer.concat([Buffer.alloc(15), Buffer.from(start.file)]);
  packet.writeUIntLE(packet.length - 4, 0, 3);
  packet.writeUInt8(COM_BINLOG_DUMP, 4);
  packet.writeUInt32LE(requestedOffset(start.offset), 5);
  packet.writeUInt16LE(FLAGS, 9);
  packet.writeUInt32LE(serverId, 11);
  return packet;
}
