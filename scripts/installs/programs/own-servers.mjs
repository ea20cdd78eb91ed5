// Loaded before a command of the manual, or a tool. Lets it connect only to the addresses in `OWN_SERVERS`, because the manual's examples
// name hosts that may belong to somebody.
import { Socket } from 'node:net';

const own = process.env.OWN_SERVERS.split(',');
const { connect } = Socket.prototype;

Socket.prototype.connect = function (...args) {
  // `net.connect` hands its arguments over in an array.
  const [first, second] = args.flat();
  const { host, port } = typeof first === 'object' ? first : { host: second, port: first };
  if (own.includes(`${host}:${port}`)) return connect.apply(this, args);
  // Drizzle Kit's loader looks for an optional pipe of its parent, and goes on without it.
  if (port === undefined) return this.destroy(new Error('this check allows no Unix sockets'));
  console.error(`this check has no server for ${host}:${port}`);
  process.exit(2);
};
