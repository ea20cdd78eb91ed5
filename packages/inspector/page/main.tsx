// The inspector's page. `npm run generate:sql-modules` bundles this folder into ../src/web.gen.ts. Whatever the service sends only becomes text.
import { render } from 'preact';
import type { PanelView } from '../src/wire.js';
import { App } from './components/app.js';
import { setClock } from './format.js';

try {
  const response = await fetch('?panels');
  if (!response.ok) throw new Error(await response.text());
  setClock(response.headers.get('date'));
  render(<App panels={(await response.json()) as PanelView[]} />, document.body);
} catch (error) {
  render(<p role="alert">The inspector does not answer: {String(error)}</p>, document.body);
}
