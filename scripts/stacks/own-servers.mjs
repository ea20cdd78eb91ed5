// Loaded before a command of the manual. Lets it connect only to the addresses in `OWN_SERVERS`, because the manual's examples
// name hosts that may belong to somebody.
import { Socket } from 'node:net';

const own = process.env.OWN_SERVERS.split(',');
const { connect } = Socket.prototype;

Socket.prototype.connect = function (...args) {
  // `net.connect` hands its arguments over in an array.
  const [first, second] = args.flat();
  const { host, port } = typeof first === 'object' ? first : { host: second, port: first };
  if (own.includes(`${host}:${port}`)) return connect.apply(this, args);
  console.error(`this check has no server for ${host}:${port}`);
  process.exit(2);
};
