// @ts-check
// The record browser: continues a search step by step, follows live records, and shows a record below its row.

import { PREFIX, copy, element, enhance, enhanceAll, isSignedOut, pageOf, textAt } from './dom.js';

const LIVE_ROWS = 200;
const LIVE_RECONNECTS = 10;

/** The running search, if any. @type {AbortController | null} */
let search = null;

/** @param {string} id */
const byId = (id) => document.getElementById(id);

/**
 * Fetches a page of the console, or throws its error.
 * @param {string} address
 * @param {AbortSignal | null} signal
 */
async function load(address, signal = null) {
  const response = await fetch(address, { signal, headers: { accept: 'text/html' } });
  if (isSignedOut(response)) throw new Error('the session has ended. Reload the page.');
  const page = await pageOf(response);
  if (!response.ok) throw new Error(page.querySelector('#failure p, .error, main > p')?.textContent ?? response.statusText);
  return page;
}

/**
 * Replaces the Continue link of a paused search with a button, and starts the search.
 * @param {HTMLAnchorElement} link
 */
function continueSearch(link) {
  const button = element('button', 'quiet');
  const failure = element('p', 'error');
  failure.setAttribute('role', 'alert');
  let next = link.href;
  link.replaceWith(button);
  const run = async () => {
    search = new AbortController();
    const { signal } = search;
    button.textContent = 'Stop';
    failure.remove();
    try {
      while (next) {
        const page = await load(next, signal);
        signal.throwIfAborted();
        showStep(page);
        // A reload or the Back button returns to this step, with its matches.
        history.replaceState(null, '', next);
        next = page.getElementById('continue')?.getAttribute('href') ?? '';
      }
      byId('progress')?.replaceChildren();
    } catch (error) {
      failure.textContent = `The search stopped: ${error instanceof Error ? error.message : error}`;
      if (!signal.aborted) byId('found')?.before(failure);
    }
    search = null;
    button.textContent = 'Continue';
  };
  button.addEventListener('click', () => (search ? search.abort() : void run()));
  void run();
}

/**
 * Shows a step's results. The Stop button and the rows that are already shown stay, so they can be used meanwhile.
 * @param {Document} page
 */
function showStep(page) {
  const shown = new Map([...document.querySelectorAll('tr.record')].map((row) => [row.querySelector('a')?.pathname, row]));
  const focused = document.activeElement;
  for (const id of ['coverage', 'pages', 'found']) byId(id)?.replaceChildren(...(page.getElementById(id)?.childNodes ?? []));
  for (const row of document.querySelectorAll('tr.record')) {
    const old = shown.get(row.querySelector('a')?.pathname);
    const details = old?.nextElementSibling?.matches('.record-details') ? [old.nextElementSibling] : [];
    if (old) row.replaceWith(old, ...details);
  }
  if (focused instanceof HTMLElement) focused.focus({ preventScroll: true });
  const [bar, fresh] = [document.querySelector('progress'), page.querySelector('progress')];
  if (bar && fresh) [bar.max, bar.value] = [fresh.max, fresh.value];
  byId('results')?.setAttribute('data-state', page.getElementById('results')?.dataset.state ?? '');
  enhanceAll();
}

/** @typedef {{ count: number, matches: number, records: { row: string }[], problems: string[] }} LiveUpdate */

/**
 * Streams the new records that match the query box into the table.
 * @param {HTMLButtonElement} button
 */
function followLive(button) {
  button.hidden = false;
  /** @type {EventSource | null} */
  let source = null;
  const problems = element('p', 'error');
  problems.setAttribute('role', 'alert');
  const report = (/** @type {string} */ text) => {
    problems.hidden = !text;
    if (problems.textContent !== text) problems.textContent = text;
  };
  const stop = () => {
    source?.close();
    source = null;
    button.textContent = 'Follow live';
  };
  button.addEventListener('click', () => {
    const [table, status] = [document.querySelector('table'), byId('coverage')];
    const rows = table?.tBodies[0];
    if (source || !button.form || !table?.parentElement || !rows || !status) return stop();
    search?.abort();
    button.textContent = 'Stop following';
    for (const id of ['progress', 'pages']) byId(id)?.replaceChildren();
    byId('found')?.replaceChildren(problems, table.parentElement);
    byId('results')?.setAttribute('data-state', 'live');
    rows.replaceChildren();
    table.hidden = false;
    report('');
    status.textContent = 'Connecting';
    const query = new URLSearchParams(/** @type {[string, string][]} */ ([...new FormData(button.form)]));
    const isFiltered = ['q', 'text', 'key'].some((name) => query.get(name)?.trim());
    const address = `${button.dataset.live}?${query}`;
    let [count, matches, reconnects, hasGap] = [0, 0, 0, false];
    const showCounts = () => {
      const received = `${count.toLocaleString('en')} ${count === 1 ? 'record' : 'records'} received`;
      const omitted = matches > rows.querySelectorAll('.record').length ? '; not all are shown' : '';
      const gap = hasGap ? '. Records were missed while the connection was down' : '';
      const counts = isFiltered ? `${matches.toLocaleString('en')} of ${received} matched` : received;
      status.textContent = `${count ? counts : 'Waiting for records'}${omitted}${gap}.`;
    };
    const end = (/** @type {string} */ cause) => {
      stop();
      status.textContent = 'Not following.';
      report(cause);
    };
    source = new EventSource(address);
    source.addEventListener('open', showCounts);
    source.addEventListener('failure', (event) => end(/** @type {MessageEvent<string>} */ (event).data));
    source.addEventListener('error', () => {
      hasGap = true;
      const isRejected = source?.readyState === EventSource.CLOSED;
      if (!isRejected && ++reconnects <= LIVE_RECONNECTS) return report('The connection was lost. Reconnecting.');
      end('The connection was lost.');
      if (!isRejected) return;
      // An event source does not reveal why it was rejected.
      const request = new AbortController();
      load(address, request.signal).catch((error) => report(request.signal.aborted ? 'The connection failed.' : error.message));
      setTimeout(() => request.abort(), 5000);
    });
    source.addEventListener('message', (event) => {
      /** @type {LiveUpdate} */
      const update = JSON.parse(event.data);
      reconnects = 0;
      report(update.problems.join(' '));
      if (update.count === 0) return;
      count += update.count;
      matches += update.matches;
      for (const { row } of update.records) {
        rows.insertAdjacentHTML('afterbegin', row);
        // Only pages come with the prefix.
        for (const link of rows.rows[0]?.querySelectorAll('a') ?? []) link.pathname = `${PREFIX}${link.pathname}`;
      }
      while (rows.childElementCount > LIVE_ROWS) rows.lastElementChild?.remove();
      showCounts();
      enhanceAll();
    });
  });
}

/**
 * Adds a button that shows the whole record below its row. A click elsewhere on the row does the same.
 * @param {HTMLTableRowElement} row
 */
function expandOnClick(row) {
  const button = element('button', 'record-toggle');
  const details = element('tr', 'record-details');
  const cell = details.insertCell();
  cell.colSpan = row.cells.length;
  button.ariaLabel = 'Details';
  button.ariaExpanded = 'false';
  row.cells[0]?.prepend(button);
  row.addEventListener('click', async ({ target }) => {
    if (target !== button && (target instanceof HTMLAnchorElement || !getSelection()?.isCollapsed)) return;
    button.ariaExpanded = String(!details.isConnected);
    if (details.isConnected) return details.remove();
    row.after(details);
    if (cell.querySelector('.record-content')) return;
    cell.textContent = 'Loading';
    try {
      cell.replaceChildren((await load(row.querySelector('a')?.href ?? '')).querySelector('.record-content') ?? '');
    } catch (error) {
      cell.replaceChildren(element('p', 'error', error instanceof Error ? error.message : String(error)));
    }
    enhanceAll();
  });
}

enhance('#continue', continueSearch);
enhance('[data-live]', followLive);
enhance('tr.record', expandOnClick);
enhance('[data-copy]', (/** @type {HTMLButtonElement} */ button) => {
  button.hidden = false;
  button.addEventListener('click', () => void copy(button, () => textAt(button.dataset.copy ?? '')));
});
