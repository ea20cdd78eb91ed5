// Written by `npm run embed` from src/web/. Edit those files.
export const web = {
  'index.html': `<!doctype html>
<html lang="en">
  <head>
    <meta charset="utf-8" />
    <meta name="viewport" content="width=device-width" />
    <title>Quorate inspector</title>
    <link rel="stylesheet" href="?file=uplot.css" />
    <link rel="stylesheet" href="?file=page.css" />
    <script type="module" src="?file=page.js"></script>
  </head>
  <body></body>
</html>`,
  'page.css': `:root {
  color-scheme: light dark;
  --back: #fff;
  --raised: #f3f5f8;
  --text: #1b2430;
  --muted: #596577;
  --line: #d8dee6;
  --accent: #1658c5;
  --alert: #b3261e;
  --alert-back: #fdf0ef;
}
@media (prefers-color-scheme: dark) {
  :root {
    --back: #12161c;
    --raised: #1c222b;
    --text: #e4e9f0;
    --muted: #9daabb;
    --line: #323c49;
    --accent: #86b4ff;
    --alert: #ff9d94;
    --alert-back: #2d1b1c;
  }
}
* {
  box-sizing: border-box;
}
body {
  margin: 0;
  height: 100vh;
  display: flex;
  flex-direction: column;
  background: var(--back);
  color: var(--text);
  font:
    14px/1.45 system-ui,
    sans-serif;
}
header,
#tools,
#about,
#summary,
#charts,
#pages {
  display: flex;
  flex-wrap: wrap;
  align-items: center;
  gap: 8px 16px;
  padding: 8px 16px;
  margin: 0;
}
header {
  background: var(--raised);
  border-bottom: 1px solid var(--line);
}
h1 {
  font-size: 16px;
  margin: 0;
}
h2 {
  font-size: 15px;
  margin: 0 0 8px;
  overflow-wrap: anywhere;
}
nav a {
  display: inline-block;
  padding: 4px 10px;
  border-radius: 6px;
  color: var(--text);
  text-decoration: none;
}
nav a[aria-current] {
  background: var(--accent);
  color: var(--back);
}
#connection {
  margin-left: auto;
  color: var(--muted);
}
#connection.lost {
  color: var(--alert);
}
main {
  flex: 1;
  min-height: 0;
  display: flex;
  flex-direction: column;
}
input,
select,
button {
  font: inherit;
  color: inherit;
  background: var(--back);
  border: 1px solid var(--line);
  border-radius: 6px;
  padding: 4px 10px;
}
#search {
  width: 320px;
  max-width: 100%;
}
button:disabled {
  color: var(--muted);
  opacity: 0.7;
}
:focus-visible {
  outline: 2px solid var(--accent);
  outline-offset: 1px;
}
dt {
  color: var(--muted);
}
#summary div {
  display: flex;
  gap: 6px;
}
dd {
  margin: 0;
  font-weight: 600;
}
#scroll {
  flex: 1;
  min-height: 8em;
  overflow: auto;
  overflow-anchor: none;
  border-block: 1px solid var(--line);
}
table {
  border-collapse: collapse;
  width: 100%;
}
th {
  position: sticky;
  top: 0;
  z-index: 1;
  background: var(--raised);
  color: var(--muted);
  font-weight: 600;
}
#scroll th,
#scroll td {
  padding: 4px 16px 4px 0;
  text-align: left;
  vertical-align: baseline;
  border-bottom: 1px solid var(--line);
  overflow-wrap: break-word;
  min-width: 4em;
}
#scroll th:first-child,
#scroll td:first-child {
  width: 1px;
  padding-left: 16px;
  min-width: 0;
}
td.short,
td.short button {
  white-space: nowrap;
  font-variant-numeric: tabular-nums;
}
tr.alert {
  background: var(--alert-back);
}
tr.alert td:nth-child(2)::before {
  content: '! ';
  color: var(--alert);
  font-weight: 700;
}
button.open {
  border: 0;
  padding: 0;
  background: none;
  color: var(--accent);
  text-align: left;
  text-decoration: underline;
  overflow-wrap: break-word;
  cursor: pointer;
}
#empty {
  padding: 24px 16px;
  color: var(--muted);
  white-space: pre-wrap;
}
dialog {
  width: min(900px, 92vw);
  background: var(--back);
  color: var(--text);
  border: 1px solid var(--line);
  border-radius: 8px;
}
pre {
  max-height: 65vh;
  overflow: auto;
  white-space: pre-wrap;
  overflow-wrap: anywhere;
  background: var(--raised);
  padding: 12px;
  border-radius: 6px;
}
#about,
figcaption {
  color: var(--muted);
}
#summary:empty,
#charts:empty {
  display: none;
}
figure {
  margin: 0;
}
#tools {
  min-height: 38px;
}
#scroll th:last-child,
#scroll td.buttons {
  width: 1px;
  min-width: 0;
  padding-right: 8px;
  white-space: nowrap;
}
td.buttons button {
  margin-right: 6px;
}
button:enabled {
  cursor: pointer;
}
/* Rows of one height, of which only the visible ones exist: ROW_PX of page.js. */
#scroll .long td {
  height: 32px;
  padding-block: 0;
  vertical-align: middle;
  max-width: 32em;
  white-space: nowrap;
  overflow: hidden;
  text-overflow: ellipsis;
}
.track {
  display: inline-block;
  width: 120px;
  height: 10px;
  margin-right: 8px;
  padding-right: 3px;
  background: var(--raised);
}
.track span {
  display: block;
  height: 100%;
  min-width: 3px;
  background: var(--accent);
}
.timeline {
  display: grid;
  grid-template-columns: auto 1fr auto;
  gap: 4px 12px;
  align-items: center;
  overflow-wrap: anywhere;
}
.timeline .track {
  width: 100%;
}
.timeline .failed {
  background: var(--alert);
}
.timeline .cause {
  grid-column: 2 / 4;
  color: var(--alert);
}
button.final:enabled {
  color: var(--alert);
  border-color: var(--alert);
}
/* On a phone a row is a card, with each value beside the name of its column. Long pages keep their rows of one height. */
@media (max-width: 640px) {
  #charts,
  table:not(.long) th:not(:first-child),
  table:not(.long) td:empty {
    display: none;
  }
  table:not(.long),
  table:not(.long) :is(thead, tbody, tr) {
    display: block;
  }
  table:not(.long) tbody tr {
    position: relative;
    padding: 8px 16px 8px 44px;
    border-bottom: 1px solid var(--line);
  }
  #scroll table:not(.long) td {
    width: auto;
    padding: 0;
    border: 0;
    white-space: normal;
    overflow-wrap: anywhere;
  }
  table:not(.long) button.open {
    min-width: 0;
  }
  #scroll table:not(.long) td:first-child {
    position: absolute;
    left: 12px;
  }
  table:not(.long) td:not(:empty) {
    display: flex;
  }
  #scroll table:not(.long) td[data-column]::before {
    content: attr(data-column);
    flex: 0 0 6em;
    color: var(--muted);
    font-weight: 400;
  }
}`,
  'page.js': `/* global document, location, fetch, EventSource, URLSearchParams, addEventListener, confirm, getComputedStyle, innerHeight */
// The inspector's page: one state, drawn anew after each change. Rows come from the service, and only ever become text.

// The page is mounted at one path, so its files differ by their query.
const load = (file) => import(new URL(\`?file=\${file}\`, import.meta.url));
const [{ h, render, Component }, { default: htm }, { default: Plot }, panels] = await Promise.all([
  ...['preact.js', 'htm.js', 'uplot.js'].map(load),
  fetch('?panels').then((response) => response.json()),
]);
const html = htm.bind(h);

const PAGE_SIZES = [100, 1000, 10_000];
const ROW_PX = 32;
const CHART_POINTS = 300;

const state = { limit: PAGE_SIZES[0], connection: 'connecting' };
let source;

function update(change) {
  Object.assign(state, change);
  render(h(Page, state), document.body);
}

function showPanel() {
  const panel = panels.find(({ name }) => \`#\${encodeURIComponent(name)}\` === location.hash) ?? panels[0];
  showPage({ panel, text: '', result: '', history: [], opened: undefined });
}

/** Shows the first page, unless \`change\` names another. */
function showPage(change) {
  update({
    after: undefined,
    number: 1,
    page: undefined,
    selected: new Set(),
    all: false,
    scrolled: 0,
    ...change,
  });
  follow();
}

/** Follows the rows of the present panel, search and page. */
function follow() {
  source?.close();
  // A browser allows few connections to a host: a hidden page gives its one back.
  if (document.hidden) return;
  const { panel, text, limit, after } = state;
  source = new EventSource(
    \`?\${new URLSearchParams({ panel: panel.name, text, limit, ...(after !== undefined && { after }) })}\`,
  );
  source.onmessage = ({ data, timeStamp }) => {
    const page = data === '' ? state.page : JSON.parse(data);
    // Nobody acts on rows that are no longer to be seen.
    const selected = new Set(page.rows?.map(({ id }) => id).filter((id) => state.selected.has(id)));
    const history = [...state.history.slice(1 - CHART_POINTS), { atMs: timeStamp, summary: page.summary }];
    const time = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' }).format();
    update({ page, selected, history, connection: \`live, read at \${time}\`, lost: false });
  };
  source.onerror = ({ target }) =>
    update({
      lost: true,
      connection:
        target.readyState === EventSource.CLOSED
          ? 'The service does not let this page in any more: open it with its token.'
          : 'The service does not answer; trying again. These rows are the last that it sent.',
    });
}

const rowsOf = (count) => \`\${count} \${count === 1 ? 'row' : 'rows'}\`;

/** How many rows an action touches, as far as the page knows. */
function extentOf(ids) {
  if (ids !== undefined) return rowsOf(ids.length);
  const { text, page, number } = state;
  const isWhole = number === 1 && page?.next === undefined;
  const count = \`\${isWhole ? '' : 'more than '}\${rowsOf(page?.rows?.length ?? 0)}\`;
  return \`all that \${text === '' ? 'is listed' : \`matches "\${text}"\`}, \${count}\`;
}

/** Runs an action on rows, some at a time, since they travel in the address; without \`ids\` on all that the search finds. */
async function run({ label, title = label, warning }, ids) {
  const { panel, text } = state;
  if (
    (ids === undefined || warning !== undefined) &&
    !confirm(\`\${title} \${extentOf(ids)}? \${warning ?? ''}\`.trim())
  )
    return;
  let [done, more] = [0, false];
  const failures = [];
  update({ result: \`\${title} …\` });
  try {
    do {
      const query = new URLSearchParams({ panel: panel.name, action: label });
      if (ids === undefined) query.set('matching', text);
      while (ids?.length > 0 && (query.size === 2 || String(query).length < 4000))
        query.append('id', ids.shift());
      const response = await fetch(\`?\${query}\`, { method: 'POST', headers: { 'x-quorate-inspector': '1' } });
      if (!response.ok) throw new Error(await response.text());
      const outcome = await response.json();
      done += outcome.done;
      more = outcome.more;
      failures.push(...outcome.failures);
    } while (ids?.length > 0);
  } catch (error) {
    failures.push({ id: label, error: error.message });
  }
  if (state.panel !== panel) return;
  const [first] = failures;
  const failed = first === undefined ? '' : \`, \${failures.length} failed: \${first.id}: \${first.error}\`;
  update({
    result: \`\${title}: \${done} done\${failed}\${more ? '; there may be more' : ''}\`,
    selected: new Set(failures.map(({ id }) => id)),
    all: false,
  });
  follow();
}

function Page({ panel, page, connection, lost, history, opened }) {
  const link = ({ name }) =>
    html\`<a href="#\${encodeURIComponent(name)}" aria-current=\${name === panel.name ? 'page' : undefined}
      >\${name}</a
    >\`;
  const figure = ([name, value]) =>
    html\`<div>
      <dt>\${name}</dt>
      <dd>\${value}</dd>
    </div>\`;
  const charts = state.text === '' ? panel.charts : [];
  return html\`
    <header>
      <h1>Quorate</h1>
      <nav aria-label="Panels">\${panels.map(link)}</nav>
      <span id="connection" class=\${lost ? 'lost' : ''} role=\${lost ? 'alert' : undefined}
        >\${connection}</span
      >
    </header>
    <main key=\${panel.name}>
      \${panel.description && html\`<p id="about">\${panel.description}</p>\`}
      <\${Tools} ...\${state} />
      <dl id="summary">\${Object.entries(page?.summary ?? {}).map(figure)}</dl>
      <div id="charts">\${charts.map((name) => h(Chart, { name, history }))}</div>
      <\${Rows} ...\${state} />
      <\${Pages} ...\${state} />
    </main>
    \${opened && h(Detail, { row: page?.rows?.find(({ id }) => id === opened.id) ?? opened })}
  \`;
}

function Tools({ panel, selected, all, result }) {
  const actions = panel.actions.filter(({ inRow }) => !inRow);
  const search = html\`<input
    id="search"
    type="search"
    placeholder="Find by content"
    aria-label="Find by content"
    onChange=\${({ target }) => showPage({ text: target.value })}
  />\`;
  const everything = html\`<label
    ><input type="checkbox" checked=\${all} onChange=\${() => update({ all: !all })} /> all that match, on every
    page</label
  >\`;
  return html\`<div id="tools">
    \${panel.searchable && search}
    \${actions.map((action) => h(Action, { ...action, ids: all ? undefined : [...selected] }))}
    \${actions.length > 0 && everything}
    <output id="result">\${result}</output>
  </div>\`;
}

function Action({ label, title = label, warning, right, allowed, ids, name }) {
  return html\`<button
    aria-label=\${name}
    class=\${warning === undefined ? undefined : 'final'}
    title=\${allowed ? undefined : \`This takes the right \${right}\`}
    disabled=\${!allowed || ids?.length === 0}
    onClick=\${() => run({ label, title, warning }, ids?.slice())}
  >
    \${title}
  </button>\`;
}

function Rows({ panel, page, text, selected, all, scrolled }) {
  const rows = page?.rows ?? [];
  // Of a long page only the rows in view are drawn, and some around them for the keyboard.
  const isLong = rows.length > PAGE_SIZES[0];
  const start = isLong ? Math.max(0, Math.min(rows.length, Math.floor(scrolled / ROW_PX)) - 20) : 0;
  const end = isLong ? Math.min(rows.length, start + Math.ceil(innerHeight / ROW_PX) + 40) : rows.length;
  const buttons = panel.actions.filter(({ inRow }) => inRow);

  const box = (label, some) => {
    const toggle = ({ target }) => {
      for (const { id } of some) selected[target.checked ? 'add' : 'delete'](id);
      update();
    };
    const checked = all || (some.length > 0 && some.every(({ id }) => selected.has(id)));
    return (
      panel.actions.length > buttons.length &&
      html\`<input
        type="checkbox"
        aria-label=\${label}
        checked=\${checked}
        disabled=\${all}
        onChange=\${toggle}
      />\`
    );
  };
  const content = (row, value, index) => {
    if (index === 0 && (row.detail || row.timeline))
      return html\`<button class="open" onClick=\${() => update({ opened: row })}>\${value}</button>\`;
    const isBar = typeof value === 'number' && panel.bars.includes(panel.columns[index]);
    return isBar ? [h(Bar, { from: 0, to: value }), \`\${(100 * value).toFixed(1)} %\`] : value;
  };
  const line = (row) =>
    html\`<tr key=\${row.id} class=\${row.alert ? 'alert' : ''}>
      <td>\${box(\`Select \${row.id}\`, [row])}</td>
      \${row.cells.map((value, index) => html\`<td data-column=\${panel.columns[index]} class=\${String(value).length < 25 ? 'short' : ''}>\${content(row, value, index)}</td>\`)}
      <td class="buttons">
        \${buttons.map((action) => h(Action, { ...action, ids: [row.id], name: \`\${action.title ?? action.label} \${row.id}\` }))}
      </td>
    </tr>\`;
  const nothing =
    page === undefined ? 'Reading …' : text === '' ? (panel.empty ?? 'Nothing here.') : 'Nothing found.';
  return html\`<div
    id="scroll"
    tabindex="0"
    role="region"
    aria-label="Rows"
    onScroll=\${({ target }) => update({ scrolled: target.scrollTop })}
  >
    <div style=\${{ padding: \`\${start * ROW_PX}px 0 \${(rows.length - end) * ROW_PX}px\` }}>
      <table class=\${isLong ? 'long' : ''}>
        <thead>
          <tr>
            <th>\${box('Select all rows of this page', rows)}</th>
            \${panel.columns.map((column) => html\`<th scope="col">\${column}</th>\`)}
            <th></th>
          </tr>
        </thead>
        <tbody>
          \${rows.slice(start, end).map(line)}
        </tbody>
      </table>
    </div>
    \${rows.length === 0 && html\`<p id="empty">\${page?.error ?? nothing}</p>\`}
  </div>\`;
}

function Pages({ page, number, limit }) {
  const count = page?.rows?.length ?? 0;
  return html\`<div id="pages">
    <button disabled=\${number === 1} onClick=\${() => showPage()}>First page</button>
    <button
      disabled=\${page?.next === undefined}
      onClick=\${() => showPage({ after: page.next, number: number + 1 })}
    >
      Next page
    </button>
    <select
      aria-label="Rows of a page"
      value=\${limit}
      onChange=\${({ target }) => showPage({ limit: Number(target.value) })}
    >
      \${PAGE_SIZES.map((size) => html\`<option value=\${size}>\${size} a page</option>\`)}
    </select>
    <span id="range">\${\`page \${number}, \${rowsOf(count)}\`}</span>
  </div>\`;
}

function showModal(dialog) {
  // Preact hands the element over once it is in the document.
  if (dialog?.open === false) dialog.showModal();
}

function Detail({ row: { cells, detail, timeline = [] } }) {
  const knownMs = Math.max(1, ...timeline.map(({ startMs, endMs }) => endMs ?? startMs));
  // Spans that still last reach beyond all that is known.
  const totalMs = timeline.some(({ endMs }) => endMs === undefined) ? 1.25 * knownMs : knownMs;
  const span = ({ label, startMs, endMs, error }) => html\`
    <span>\${label}</span>
    <\${Bar} from=\${startMs / totalMs} to=\${(endMs ?? totalMs) / totalMs} failed=\${error !== ''} />
    <span
      >\${endMs === undefined ? 'goes on' : endMs === startMs ? \`at \${Math.round(endMs)} ms\` : \`\${Math.round(endMs - startMs)} ms\`}</span
    >
    \${error && html\`<span class="cause">\${error}</span>\`}
  \`;
  return html\`<dialog
    ref=\${showModal}
    aria-labelledby="detail-title"
    onClose=\${() => update({ opened: undefined })}
  >
    <h2 id="detail-title">\${cells[0]}</h2>
    <div class="timeline">\${timeline.map(span)}</div>
    <pre tabindex="0">\${detail}</pre>
    <form method="dialog"><button>Close</button></form>
  </dialog>\`;
}

function Bar({ from, to, failed }) {
  const style = { marginLeft: \`\${100 * from}%\`, width: \`\${100 * (to - from)}%\` };
  return html\`<span class="track"><span class=\${failed ? 'failed' : ''} style=\${style}></span></span>\`;
}

/** One figure of the summary, over the seconds before its last reading. */
class Chart extends Component {
  #plot;

  #attach = (element) => {
    this.#plot?.destroy();
    if (element === null) return;
    const colour = (name) => () => getComputedStyle(document.body).getPropertyValue(name);
    const axis = {
      stroke: colour('--muted'),
      grid: { stroke: colour('--line'), width: 1 },
      ticks: { show: false },
    };
    const options = {
      width: 380,
      height: 120,
      legend: { show: false },
      cursor: { show: false },
      scales: {
        x: { time: false, range: (_, min) => [Math.min(min, -30), 0] },
        y: { range: (_, min, max) => [Math.max(0, min - 1), max + 1] },
      },
      axes: [
        { ...axis, size: 24, values: (_, ticks) => ticks.map((tick) => \`\${tick} s\`) },
        {
          ...axis,
          space: 24,
          values: (_, ticks) => ticks.map((tick) => (Number.isInteger(tick) ? tick : '')),
        },
      ],
      series: [
        {},
        {
          stroke: colour('--accent'),
          width: 2,
          paths: Plot.paths.stepped({ align: 1 }),
          points: { show: false },
        },
      ],
    };
    this.#plot = new Plot(options, [[], []], element);
  };

  componentDidUpdate() {
    const { name, history } = this.props;
    this.#plot.setData([
      history.map(({ atMs }) => (atMs - history.at(-1).atMs) / 1000),
      history.map(({ summary }) => (typeof summary?.[name] === 'number' ? summary[name] : null)),
    ]);
  }

  render({ name }) {
    return html\`<figure>
      <figcaption>\${name}</figcaption>
      <div ref=\${this.#attach}></div>
    </figure>\`;
  }
}

if (panels.length === 0) document.body.textContent = 'This inspector has no panels.';
else {
  addEventListener('hashchange', showPanel);
  document.addEventListener('visibilitychange', follow);
  showPanel();
}`,
} as const;
