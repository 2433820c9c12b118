// @ts-check
// The record browser: live mode and copying.

import { copy, enhance, textAt } from './dom.js';

const zoneTime = new Intl.DateTimeFormat(undefined, { dateStyle: 'short', timeStyle: 'medium' });

const LIVE_ROWS = 200;

/** @typedef {{ partition: number, offset: number, timestamp: number, key: string | null, value: string }} Line */

/**
 * Streams new records into the list.
 * @param {HTMLButtonElement} button
 */
function followLive(button) {
  button.hidden = false;
  /** @type {EventSource | null} */
  let source = null;
  button.addEventListener('click', () => {
    const list = document.getElementById('records');
    const summary = document.querySelector('p[role=status]');
    if (!list || !summary) return;
    if (source) {
      source.close();
      source = null;
      button.textContent = 'Follow live';
      return;
    }
    button.textContent = 'Stop';
    document.getElementById('files')?.remove();
    list.replaceChildren();
    summary.textContent = 'Waiting for records';
    let count = 0;
    source = new EventSource(button.dataset.live ?? '');
    source.addEventListener('failure', (event) => { summary.textContent = /** @type {MessageEvent<string>} */ (event).data; });
    source.addEventListener('message', (event) => {
      /** @type {{ count: number, records: Line[] }} */
      const news = JSON.parse(event.data);
      if (news.count === 0) return;
      count += news.count;
      summary.textContent = `${count.toLocaleString()} records received`;
      list.prepend(...news.records.reverse().map(rowOf));
      while (list.childElementCount > LIVE_ROWS) list.lastElementChild?.remove();
    });
  });
}

/**
 * @param {Line} line
 * @returns {HTMLElement}
 */
function rowOf(line) {
  const row = document.createElement('div');
  row.className = 'record live';
  const cells = [
    ['place', `${line.partition}:${line.offset.toLocaleString()}`],
    ['time', zoneTime.format(new Date(line.timestamp))],
    ['key', line.key ?? '–'],
    ['value', line.value],
  ];
  for (const [name, text] of cells) {
    const cell = document.createElement('span');
    cell.className = name ?? '';
    cell.textContent = text ?? '';
    row.append(cell);
  }
  return row;
}

enhance('[data-live]', followLive);
enhance('[data-copy]', (/** @type {HTMLButtonElement} */ button) => {
  button.hidden = false;
  button.addEventListener('click', () => void copy(button, () => textAt(button.dataset.copy ?? '')));
});
