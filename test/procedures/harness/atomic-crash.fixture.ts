// A coordinator that dies between its decision and its commits.
import { openShop } from './atomic-coordinator.js';

const [addresses, n] = process.argv.slice(2);
await openShop(JSON.parse(addresses), () => process.kill(process.pid, 'SIGKILL')).order(Number(n));
