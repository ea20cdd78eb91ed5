import { once } from 'node:events';
import { endWithParent } from '@quorate/testing/child';

process.send?.('started');
if (process.argv[2] === 'before') await once(process, 'disconnect');
endWithParent(() => process.exit(7));
