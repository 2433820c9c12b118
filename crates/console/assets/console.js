// @ts-check
// The entry point. Refreshes pages, and shows local times. All pages work without scripts.

import { element, enhance, enhanceAll, fitOverflow, isSignedOut, pageOf, stack } from './dom.js';
import './forms.js';
import { applyFilters } from './tables.js';
import './cluster.js';
import './manage.js';
import './records.js';

/** Reloads each element with `data-refresh` from the current page, at that interval in seconds. */
function refreshParts() {
  /** @type {Map<number, HTMLElement[]>} */
  const bySeconds = new Map();
  for (const part of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-refresh]'))) {
    const seconds = Number(part.dataset.refresh);
    bySeconds.set(seconds, [...(bySeconds.get(seconds) ?? []), part]);
  }
  for (const [seconds, parts] of bySeconds) {
    const ids = parts.map((part) => part.id);
    setInterval(() => void refresh(ids), seconds * 1000);
  }
}

/** @type {Map<string, string>} The markup of each refreshed element as the node sent it, before scripts changed it. */
const received = new Map();

/**
 * @param {string[]} ids
 * @returns {Promise<void>}
 */
async function refresh(ids) {
  if (document.hidden) return;
  const address = location.href;
  let page;
  try {
    const response = await fetch(address, { headers: { accept: 'text/html' } });
    if (isSignedOut(response)) {
      location.href = response.url;
      return;
    }
    page = await pageOf(response);
    if (!response.ok) {
      setStale(`The page shows stale data: ${page.querySelector('#failure p')?.textContent ?? response.statusText}`);
      return;
    }
  } catch {
    setStale('This node is not responding. The page shows stale data, and refreshes when the node is back.');
    return;
  }
  setStale('');
  // The URL changed while the request was in flight.
  if (address !== location.href) return;
  for (const id of ids) {
    const old = document.getElementById(id);
    const fresh = page.getElementById(id);
    if (!old || !fresh || isInUse(old) || received.get(id) === fresh.innerHTML) continue;
    received.set(id, fresh.innerHTML);
    replaceContent(old, fresh);
  }
  applyFilters();
}

/**
 * Returns whether replacing an element would discard input, a selection or the keyboard's position.
 * @param {HTMLElement} part
 */
function isInUse(part) {
  const selection = getSelection();
  const isSelected = selection !== null && !selection.isCollapsed && part.contains(selection.anchorNode);
  return isSelected || part.querySelector(':focus-visible, details[open] form, form[aria-busy], form .error') !== null;
}

/**
 * Replaces an element's content. Disclosures stay open, and tables stay scrolled and stacked.
 * @param {HTMLElement} old
 * @param {HTMLElement} fresh
 */
function replaceContent(old, fresh) {
  const label = (/** @type {HTMLDetailsElement} */ details) => details.querySelector('summary')?.textContent;
  const opened = new Set([...old.querySelectorAll('details')].filter((details) => details.open).map(label));
  const scrolled = [...old.querySelectorAll('.scroll')].map((part) => part.scrollLeft);
  // A table that is stacked only afterwards would shorten the page for a moment, and so scroll it.
  const tables = old.querySelectorAll('table');
  for (const [at, table] of fresh.querySelectorAll('table').entries()) if (tables[at]?.matches('.stacked')) stack(table);
  old.replaceChildren(...fresh.childNodes);
  for (const details of old.querySelectorAll('details')) details.open ||= opened.has(label(details));
  enhanceAll();
  for (const [at, part] of old.querySelectorAll('.scroll').entries()) part.scrollLeft = scrolled[at] ?? 0;
}

/**
 * Shows a warning that the page is stale, or hides it if the message is empty.
 * @param {string} message
 */
function setStale(message) {
  const shown = document.getElementById('stale');
  if (shown?.textContent === message) return;
  shown?.remove();
  if (!message) return;
  const note = element('p', '', message);
  note.id = 'stale';
  note.setAttribute('role', 'alert');
  document.body.prepend(note);
}

/**
 * Refreshes the element that a form's `data-find` names as the user types.
 * @param {HTMLFormElement} form
 */
function filterOnInput(form) {
  const button = form.querySelector('button');
  if (button) button.hidden = true;
  let timer = 0;
  form.addEventListener('input', () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      const query = new URLSearchParams(/** @type {[string, string][]} */ ([...new FormData(form)]));
      history.replaceState(null, '', `?${query}`);
      void refresh([form.dataset.find ?? '']);
    }, 80);
  });
}

/**
 * Shows a time in the browser's zone, with UTC beside it: `2026-01-31 13:00:00 +01:00 (12:00:00 UTC)`. Forms accept this
 * format.
 * @param {HTMLTimeElement} time
 */
function showLocalTime(time) {
  const date = new Date(time.dateTime);
  if (Number.isNaN(date.getTime())) return;
  const ahead = -date.getTimezoneOffset();
  const format = (/** @type {number} */ minutes) =>
    new Date(date.getTime() + minutes * 60_000).toISOString().replace('T', ' ').replace(/(\.000)?Z$/, '');
  const [local, utc] = [format(ahead), format(0)];
  if (ahead === 0) {
    time.replaceChildren(element('span', '', `${utc} UTC`));
    return;
  }
  const zone = `${ahead < 0 ? '-' : '+'}${new Date(Math.abs(ahead) * 60_000).toISOString().slice(11, 16)}`;
  const beside = utc.slice(local.slice(0, 10) === utc.slice(0, 10) ? 11 : 0, 19);
  time.replaceChildren(element('span', '', `${local} ${zone}`), ' ', element('small', '', `(${beside} UTC)`));
}

document.addEventListener('toggle', fitOverflow, true);
window.addEventListener('resize', fitOverflow);
enhance('[data-find]', filterOnInput);
enhance('time[datetime]', showLocalTime);
enhanceAll();
refreshParts();
