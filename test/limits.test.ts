// Every part that runs the user's work keeps the same rules of limits. A new part gets a row; `limits/row.ts` has the contract.
import { EVENT_ROWS } from './limits/events.js';
import { checkRows } from './limits/kit.js';
import { SAGA_ROWS } from './limits/sagas.js';

checkRows({ ...EVENT_ROWS, ...SAGA_ROWS });
