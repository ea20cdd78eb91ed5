// Runs the web server and a worker in one process until Ctrl+C.
import { randomId, systemRuntime } from 'quorate/runtime';
import { createTables } from './database.ts';

const port = (process.env['PORT'] ??= '3000');
const token = (process.env['ADMIN_TOKEN'] ??= randomId(systemRuntime));

await createTables();
await import('./web.ts');
await import('./worker.ts');

console.log(`The admin page is at http://127.0.0.1:${port}/admin?token=${encodeURIComponent(token)}
The server is ready. Try:
  curl http://127.0.0.1:${port}/users/ann/assets -H 'content-type: application/json' -d '[{"id":"holiday","content":"mp4"}]'
  curl http://127.0.0.1:${port}/assets/holiday/progress`);
