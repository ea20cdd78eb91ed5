/* global document, location, fetch, EventSource, URLSearchParams, addEventListener, confirm, getComputedStyle, innerHeight */
// The inspector's page: one state, drawn anew after each change. Rows come from the service, and only ever become text.

// The page is mounted at one path, so its files differ by their query.
const load = (file) => import(new URL(`?file=${file}`, import.meta.url));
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
  const panel = panels.find(({ name }) => `#${encodeURIComponent(name)}` === location.hash) ?? panels[0];
  showPage({ panel, text: '', result: '', history: [], opened: undefined });
}

/** Shows the first page, unless `change` names another. */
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
    `?${new URLSearchParams({ panel: panel.name, text, limit, ...(after !== undefined && { after }) })}`,
  );
  source.onmessage = ({ data, timeStamp }) => {
    const page = data === '' ? state.page : JSON.parse(data);
    // Nobody acts on rows that are no longer to be seen.
    const selected = new Set(page.rows?.map(({ id }) => id).filter((id) => state.selected.has(id)));
    const history = [...state.history.slice(1 - CHART_POINTS), { atMs: timeStamp, summary: page.summary }];
    const time = new Intl.DateTimeFormat('en-GB', { timeStyle: 'medium' }).format();
    update({ page, selected, history, connection: `live, read at ${time}`, lost: false });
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

const rowsOf = (count) => `${count} ${count === 1 ? 'row' : 'rows'}`;

/** How many rows an action touches, as far as the page knows. */
function extentOf(ids) {
  if (ids !== undefined) return rowsOf(ids.length);
  const { text, page, number } = state;
  const isWhole = number === 1 && page?.next === undefined;
  const count = `${isWhole ? '' : 'more than '}${rowsOf(page?.rows?.length ?? 0)}`;
  return `all that ${text === '' ? 'is listed' : `matches "${text}"`}, ${count}`;
}

/** Runs an action on rows, some at a time, since they travel in the address; without `ids` on all that the search finds. */
async function run({ label, title = label, warning }, ids) {
  const { panel, text } = state;
  if (
    (ids === undefined || warning !== undefined) &&
    !confirm(`${title} ${extentOf(ids)}? ${warning ?? ''}`.trim())
  )
    return;
  let [done, more] = [0, false];
  const failures = [];
  update({ result: `${title} …` });
  try {
    do {
      const query = new URLSearchParams({ panel: panel.name, action: label });
      if (ids === undefined) query.set('matching', text);
      while (ids?.length > 0 && (query.size === 2 || String(query).length < 4000))
        query.append('id', ids.shift());
      const response = await fetch(`?${query}`, { method: 'POST', headers: { 'x-quorate-inspector': '1' } });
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
  const failed = first === undefined ? '' : `, ${failures.length} failed: ${first.id}: ${first.error}`;
  update({
    result: `${title}: ${done} done${failed}${more ? '; there may be more' : ''}`,
    selected: new Set(failures.map(({ id }) => id)),
    all: false,
  });
  follow();
}

function Page({ panel, page, connection, lost, history, opened }) {
  const link = ({ name }) =>
    html`<a href="#${encodeURIComponent(name)}" aria-current=${name === panel.name ? 'page' : undefined}
      >${name}</a
    >`;
  const figure = ([name, value]) =>
    html`<div>
      <dt>${name}</dt>
      <dd>${value}</dd>
    </div>`;
  const charts = state.text === '' ? panel.charts : [];
  return html`
    <header>
      <h1>Quorate</h1>
      <nav aria-label="Panels">${panels.map(link)}</nav>
      <span id="connection" class=${lost ? 'lost' : ''} role=${lost ? 'alert' : undefined}
        >${connection}</span
      >
    </header>
    <main key=${panel.name}>
      ${panel.description && html`<p id="about">${panel.description}</p>`}
      <${Tools} ...${state} />
      <dl id="summary">${Object.entries(page?.summary ?? {}).map(figure)}</dl>
      <div id="charts">${charts.map((name) => h(Chart, { name, history }))}</div>
      <${Rows} ...${state} />
      <${Pages} ...${state} />
    </main>
    ${opened && h(Detail, { row: page?.rows?.find(({ id }) => id === opened.id) ?? opened })}
  `;
}

function Tools({ panel, selected, all, result }) {
  const actions = panel.actions.filter(({ inRow }) => !inRow);
  const search = html`<input
    id="search"
    type="search"
    placeholder="Find by content"
    aria-label="Find by content"
    onChange=${({ target }) => showPage({ text: target.value })}
  />`;
  const everything = html`<label
    ><input type="checkbox" checked=${all} onChange=${() => update({ all: !all })} /> all that match, on every
    page</label
  >`;
  return html`<div id="tools">
    ${panel.searchable && search}
    ${actions.map((action) => h(Action, { ...action, ids: all ? undefined : [...selected] }))}
    ${actions.length > 0 && everything}
    <output id="result">${result}</output>
  </div>`;
}

function Action({ label, title = label, warning, right, allowed, ids, name }) {
  return html`<button
    aria-label=${name}
    class=${warning === undefined ? undefined : 'final'}
    title=${allowed ? undefined : `This takes the right ${right}`}
    disabled=${!allowed || ids?.length === 0}
    onClick=${() => run({ label, title, warning }, ids?.slice())}
  >
    ${title}
  </button>`;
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
      html`<input
        type="checkbox"
        aria-label=${label}
        checked=${checked}
        disabled=${all}
        onChange=${toggle}
      />`
    );
  };
  const content = (row, value, index) => {
    if (index === 0 && (row.detail || row.timeline))
      return html`<button class="open" onClick=${() => update({ opened: row })}>${value}</button>`;
    const isBar = typeof value === 'number' && panel.bars.includes(panel.columns[index]);
    return isBar ? [h(Bar, { from: 0, to: value }), `${(100 * value).toFixed(1)} %`] : value;
  };
  const line = (row) =>
    html`<tr key=${row.id} class=${row.alert ? 'alert' : ''}>
      <td>${box(`Select ${row.id}`, [row])}</td>
      ${row.cells.map((value, index) => html`<td data-column=${panel.columns[index]} class=${String(value).length < 25 ? 'short' : ''}>${content(row, value, index)}</td>`)}
      <td class="buttons">
        ${buttons.map((action) => h(Action, { ...action, ids: [row.id], name: `${action.title ?? action.label} ${row.id}` }))}
      </td>
    </tr>`;
  const nothing =
    page === undefined ? 'Reading …' : text === '' ? (panel.empty ?? 'Nothing here.') : 'Nothing found.';
  return html`<div
    id="scroll"
    tabindex="0"
    role="region"
    aria-label="Rows"
    onScroll=${({ target }) => update({ scrolled: target.scrollTop })}
  >
    <div style=${{ padding: `${start * ROW_PX}px 0 ${(rows.length - end) * ROW_PX}px` }}>
      <table class=${isLong ? 'long' : ''}>
        <thead>
          <tr>
            <th>${box('Select all rows of this page', rows)}</th>
            ${panel.columns.map((column) => html`<th scope="col">${column}</th>`)}
            <th></th>
          </tr>
        </thead>
        <tbody>
          ${rows.slice(start, end).map(line)}
        </tbody>
      </table>
    </div>
    ${rows.length === 0 && html`<p id="empty">${page?.error ?? nothing}</p>`}
  </div>`;
}

function Pages({ page, number, limit }) {
  const count = page?.rows?.length ?? 0;
  return html`<div id="pages">
    <button disabled=${number === 1} onClick=${() => showPage()}>First page</button>
    <button
      disabled=${page?.next === undefined}
      onClick=${() => showPage({ after: page.next, number: number + 1 })}
    >
      Next page
    </button>
    <select
      aria-label="Rows of a page"
      value=${limit}
      onChange=${({ target }) => showPage({ limit: Number(target.value) })}
    >
      ${PAGE_SIZES.map((size) => html`<option value=${size}>${size} a page</option>`)}
    </select>
    <span id="range">${`page ${number}, ${rowsOf(count)}`}</span>
  </div>`;
}

function showModal(dialog) {
  // Preact hands the element over once it is in the document.
  if (dialog?.open === false) dialog.showModal();
}

function Detail({ row: { cells, detail, timeline = [] } }) {
  const knownMs = Math.max(1, ...timeline.map(({ startMs, endMs }) => endMs ?? startMs));
  // Spans that still last reach beyond all that is known.
  const totalMs = timeline.some(({ endMs }) => endMs === undefined) ? 1.25 * knownMs : knownMs;
  const span = ({ label, startMs, endMs, error }) => html`
    <span>${label}</span>
    <${Bar} from=${startMs / totalMs} to=${(endMs ?? totalMs) / totalMs} failed=${error !== ''} />
    <span
      >${endMs === undefined ? 'goes on' : endMs === startMs ? `at ${Math.round(endMs)} ms` : `${Math.round(endMs - startMs)} ms`}</span
    >
    ${error && html`<span class="cause">${error}</span>`}
  `;
  return html`<dialog
    ref=${showModal}
    aria-labelledby="detail-title"
    onClose=${() => update({ opened: undefined })}
  >
    <h2 id="detail-title">${cells[0]}</h2>
    <div class="timeline">${timeline.map(span)}</div>
    <pre tabindex="0">${detail}</pre>
    <form method="dialog"><button>Close</button></form>
  </dialog>`;
}

function Bar({ from, to, failed }) {
  const style = { marginLeft: `${100 * from}%`, width: `${100 * (to - from)}%` };
  return html`<span class="track"><span class=${failed ? 'failed' : ''} style=${style}></span></span>`;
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
        { ...axis, size: 24, values: (_, ticks) => ticks.map((tick) => `${tick} s`) },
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
    return html`<figure>
      <figcaption>${name}</figcaption>
      <div ref=${this.#attach}></div>
    </figure>`;
  }
}

if (panels.length === 0) document.body.textContent = 'This inspector has no panels.';
else {
  addEventListener('hashchange', showPanel);
  document.addEventListener('visibilitychange', follow);
  showPanel();
}
