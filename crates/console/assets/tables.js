// @ts-check
// Sorts and filters the tables that fit on one page.

import { element, enhance } from './dom.js';

const collator = new Intl.Collator(undefined, { numeric: true });

/** @type {Map<string, [number, boolean]>} The column and direction of each table by its headings, kept across refreshes. */
const orders = new Map();

/** @param {HTMLTableElement} table */
function makeSortable(table) {
  const headings = [...(table.tHead?.rows[0]?.cells ?? [])];
  const name = headings.map((heading) => heading.textContent).join();
  for (const [column, heading] of headings.entries()) {
    if (!heading.textContent?.trim() || heading.querySelector('.unseen, a')) continue;
    const button = element('button', 'sort');
    button.type = 'button';
    button.append(...heading.childNodes);
    heading.append(button);
    button.addEventListener('click', () => {
      const isDescending = heading.ariaSort ? heading.ariaSort === 'ascending' : heading.classList.contains('number');
      orders.set(name, [column, isDescending]);
      sort(table, column, isDescending);
    });
  }
  const order = orders.get(name);
  if (order) sort(table, ...order);
}

/**
 * @param {HTMLTableElement} table
 * @param {number} column
 * @param {boolean} isDescending
 */
function sort(table, column, isDescending) {
  for (const heading of table.tHead?.rows[0]?.cells ?? []) {
    heading.ariaSort = heading.cellIndex !== column ? null : isDescending ? 'descending' : 'ascending';
  }
  for (const body of table.tBodies) {
    const rows = [...body.rows].map((row) => {
      const cell = row.cells[column];
      const text = cell?.dataset.sort ?? cell?.querySelector('time')?.dateTime ?? cell?.textContent?.trim() ?? '';
      const isNumber = cell?.dataset.sort !== undefined || cell?.classList.contains('number');
      return { row, text, number: isNumber ? Number.parseFloat(text.replaceAll(',', '')) : Number.NaN };
    });
    rows.sort((one, other) => {
      // Cells without a number come last in both directions.
      const missing = Number(Number.isNaN(one.number)) - Number(Number.isNaN(other.number));
      return missing || (one.number - other.number || collator.compare(one.text, other.text)) * (isDescending ? -1 : 1);
    });
    body.append(...rows.map(({ row }) => row));
  }
}

/** Shows only the rows whose name contains the filter text. */
export function applyFilters() {
  for (const input of /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll('[data-filter]'))) {
    const text = input.value.trim().toLowerCase();
    const rows = /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll(`#${input.dataset.filter} [data-name]`));
    for (const row of rows) row.hidden = !(row.dataset.name ?? '').toLowerCase().includes(text);
  }
}

document.addEventListener('input', applyFilters);
enhance('table.sortable', makeSortable);
applyFilters();
