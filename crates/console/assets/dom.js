// @ts-check
// Functions that all scripts share.

/** The path under which a reverse proxy serves this node, or nothing. The links in pages already have it. */
export const PREFIX = new URL('../../..', import.meta.url).pathname.slice(0, -1);

/** @type {(() => void)[]} */
const enhancers = [];

/**
 * Calls `apply` once for each element that matches, now and whenever `enhanceAll` finds new ones.
 * @template {Element} T
 * @param {string} selector
 * @param {(element: T) => void} apply
 */
export function enhance(selector, apply) {
  const done = new WeakSet();
  const run = () => {
    for (const element of /** @type {NodeListOf<T>} */ (document.querySelectorAll(selector))) {
      if (done.has(element)) continue;
      done.add(element);
      apply(element);
    }
  };
  enhancers.push(run);
  run();
}

/** Enhances the elements that were added to the page. Call it after every change that adds some. */
export function enhanceAll() {
  for (const run of enhancers) run();
  fitOverflow();
}

/**
 * Lets a phone show each row of a table as a card, whose values are labelled with their headings.
 * @param {HTMLTableElement} table
 */
export function stack(table) {
  // These have a layout for phones already.
  if (table.matches('.stacked, .records, .configs')) return;
  table.classList.add('stacked');
  const headings = [...(table.tHead?.rows[0]?.cells ?? [])];
  const labels = headings.map((heading) => (heading.querySelector('.unseen') ? '' : heading.textContent.trim()));
  for (const cell of /** @type {NodeListOf<HTMLTableCellElement>} */ (table.querySelectorAll('tbody :is(th, td):not([colspan])'))) {
    // A name is the card's title, but a number needs its label.
    const isTitle = cell.matches('th') && !/^\d+$/.test((cell.querySelector('a') ?? cell).lastChild?.textContent ?? '');
    if (!isTitle && labels[cell.cellIndex]) cell.dataset.label ??= labels[cell.cellIndex];
  }
}

/** Stacks the tables that are too wide. What still overflows becomes focusable, so that the keyboard can scroll it. */
export function fitOverflow() {
  for (const part of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('.scroll, pre'))) {
    if (part.scrollWidth > part.clientWidth) part.querySelectorAll('table').forEach(stack);
    if (part.scrollWidth > part.clientWidth || part.scrollHeight > part.clientHeight) part.tabIndex = 0;
    else part.removeAttribute('tabindex');
  }
}

/**
 * Creates an element with text.
 * @template {keyof HTMLElementTagNameMap} K
 * @param {K} tag
 * @param {string} className
 * @param {string} [text]
 * @returns {HTMLElementTagNameMap[K]}
 */
export function element(tag, className, text = '') {
  const created = document.createElement(tag);
  if (className) created.className = className;
  created.textContent = text;
  return created;
}

/**
 * Parses the page in a response.
 * @param {Response} response
 */
export async function pageOf(response) {
  return new DOMParser().parseFromString(await response.text(), 'text/html');
}

/**
 * Returns whether a request was redirected to the login page, because the session has ended.
 * @param {Response} response
 */
export function isSignedOut(response) {
  return response.redirected && new URL(response.url).pathname === `${PREFIX}/console/sign-in`;
}

/**
 * Fetches the text at a URL.
 * @param {string} address
 */
export async function textAt(address) {
  const response = await fetch(address);
  if (!response.ok) throw new Error(response.statusText);
  return (await response.text()).trimEnd();
}

/**
 * Copies text to the clipboard, and shows the result on the button.
 * @param {HTMLButtonElement} button
 * @param {() => Promise<string>} text
 */
export async function copy(button, text) {
  const label = button.dataset.label ?? button.textContent ?? '';
  button.dataset.label = label;
  try {
    await toClipboard(await text());
    button.textContent = 'Copied';
  } catch {
    button.textContent = 'Copy failed';
  }
  setTimeout(() => { button.textContent = label; }, 1500);
}

/**
 * @param {string} text
 * @returns {Promise<void>}
 */
async function toClipboard(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  // Without TLS, only the legacy clipboard API is available.
  const area = document.createElement('textarea');
  area.value = text;
  document.body.append(area);
  area.select();
  document.execCommand('copy');
  area.remove();
}
