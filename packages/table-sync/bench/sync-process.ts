// Runs the package's command with the arguments of its first message, and tells its peak memory at the end.
import { once } from 'node:events';
import { main } from '@quorate/table-sync/cli';
import { endWithParent } from '@quorate/testing/child';
import 'pg';

endWithParent();
process.send?.('ready');
const [args] = (await once(process, 'message')) as [string[]];
const code = await main(args, {
  out() {},
  error: (line) => {
    if (!line.endsWith(' rows so far')) console.error(line);
  },
});
process.send?.(process.resourceUsage().maxRSS / 1_024, () => process.exit(code));
