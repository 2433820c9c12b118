// @ts-check
// Refreshes pages, filters lists, shows local times, tails and copies records, and stores favourites.
// All pages work without this script.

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

/**
 * @param {string[]} ids
 * @returns {Promise<void>}
 */
async function refresh(ids) {
  if (document.hidden) return;
  let text = '';
  const address = location.href;
  try {
    const response = await fetch(address, { headers: { accept: 'text/html' } });
    if (response.redirected && new URL(response.url).pathname === '/console/sign-in') {
      location.href = response.url;
      return;
    }
    if (!response.ok) throw new Error(response.statusText);
    text = await response.text();
  } catch {
    setStale(true);
    return;
  }
  setStale(false);
  // The URL changed while the request was in flight.
  if (address !== location.href) return;
  const page = new DOMParser().parseFromString(text, 'text/html');
  for (const id of ids) {
    const old = document.getElementById(id);
    const fresh = page.getElementById(id);
    if (!old || !fresh || old.contains(document.activeElement) || old.innerHTML === fresh.innerHTML) continue;
    old.replaceChildren(...fresh.childNodes);
    showTimes(old);
    showStars(old);
  }
  applyFilters();
  makeOverflowFocusable();
}

/**
 * Shows or hides the warning that the page is stale because the node is not responding.
 * @param {boolean} isStale
 */
function setStale(isStale) {
  const shown = document.getElementById('stale');
  if (!isStale) shown?.remove();
  if (!isStale || shown) return;
  const note = document.createElement('p');
  note.id = 'stale';
  note.setAttribute('role', 'alert');
  note.textContent = 'This node is not responding. The page shows stale data, and refreshes when the node is back.';
  document.body.prepend(note);
}

/** Shows only the rows whose name contains the filter text. */
function applyFilters() {
  for (const input of /** @type {NodeListOf<HTMLInputElement>} */ (document.querySelectorAll('[data-filter]'))) {
    const text = input.value.trim().toLowerCase();
    const rows = /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll(`#${input.dataset.filter} [data-name]`));
    for (const row of rows) row.hidden = !(row.dataset.name ?? '').toLowerCase().includes(text);
  }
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

const FAVOURITES = 'favourite topics';

/** @returns {string[]} */
function favourites() {
  try {
    const names = JSON.parse(localStorage.getItem(FAVOURITES) ?? '[]');
    return Array.isArray(names) ? names.map(String) : [];
  } catch {
    return [];
  }
}

/**
 * Adds a favourite toggle to each topic. Favourites are stored in the browser, and shown above the topic list.
 * @param {ParentNode} within
 */
function showStars(within) {
  const names = favourites();
  for (const slot of /** @type {NodeListOf<HTMLElement>} */ (within.querySelectorAll('[data-favourite]'))) {
    const name = slot.dataset.favourite ?? '';
    const star = document.createElement('button');
    star.className = 'star';
    star.ariaLabel = `Favourite ${name}`;
    star.ariaPressed = String(names.includes(name));
    star.addEventListener('click', () => {
      const others = favourites().filter((one) => one !== name);
      const isChosen = star.ariaPressed !== 'true';
      localStorage.setItem(FAVOURITES, JSON.stringify(isChosen ? [...others, name].sort() : others));
      star.ariaPressed = String(isChosen);
      listFavourites();
    });
    slot.replaceChildren(star);
  }
}

function listFavourites() {
  const list = document.getElementById('favourites');
  const names = favourites();
  if (!list) return;
  list.hidden = names.length === 0;
  list.replaceChildren(...names.map((name) => {
    const link = document.createElement('a');
    link.href = `/console/topics/${encodeURIComponent(name)}`;
    link.textContent = `★ ${name}`;
    return link;
  }));
}

const zoneTime = new Intl.DateTimeFormat(undefined, { dateStyle: 'short', timeStyle: 'medium' });

/**
 * Converts UTC times to local time, and keeps UTC as the tooltip.
 * @param {ParentNode} within
 */
function showTimes(within) {
  for (const time of within.querySelectorAll('time')) {
    if (time.dataset.zone) continue;
    time.dataset.zone = 'own';
    time.title = `${time.textContent} (UTC)`;
    time.textContent = zoneTime.format(new Date(time.dateTime));
  }
}

/**
 * Quotes a word for the shell. Group ids, for example, may contain anything, including shell commands.
 * @param {string} word
 */
function quoted(word) {
  return /^[\w@%+=:,./-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/** Shows the equivalent CLI command below each form. */
function showCommands() {
  for (const form of /** @type {NodeListOf<HTMLFormElement>} */ (document.querySelectorAll('form.fields[data-command]'))) {
    const line = document.createElement('p');
    line.className = 'actions';
    const code = document.createElement('code');
    code.className = 'command';
    line.append(code);
    form.append(line);
    const show = () => {
      const fields = new FormData(form);
      const words = (form.dataset.command ?? '').split(' --');
      const isFilled = (/** @type {string} */ word) => [...word.matchAll(/\{(\w+)\}/g)].every(([, name]) => fields.get(name ?? ''));
      const value = (/** @type {string} */ name) => fields.getAll(name).join(',').trim().split(/\s*\n\s*/).map(quoted).join(' --config ');
      const fill = (/** @type {string} */ word) => word.replace(/\{(\w+)\}/g, (_, name) => value(name));
      const command = words.filter((word, at) => at === 0 || isFilled(word)).map(fill).join(' --');
      // kafka-configs.sh has separate flags for default quotas.
      code.textContent = command.replace(/ --(user|client|ip) '\*'/g, ' --$1-defaults');
    };
    form.addEventListener('input', show);
    show();
  }
  for (const code of document.querySelectorAll('code.command')) {
    const button = document.createElement('button');
    button.type = 'button';
    button.className = 'quiet';
    button.textContent = 'Copy';
    button.addEventListener('click', () => void copy(button, async () => code.textContent ?? ''));
    code.after(button);
  }
}

/**
 * Fetches the text at a URL.
 * @param {string} address
 */
async function textAt(address) {
  const response = await fetch(address);
  if (!response.ok) throw new Error(response.statusText);
  return (await response.text()).trimEnd();
}

/**
 * Copies text to the clipboard, and shows the result on the button.
 * @param {HTMLButtonElement} button
 * @param {() => Promise<string>} text
 */
async function copy(button, text) {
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

/** How long a submitted form stays locked if no page loads: longer than a node's write timeout. */
const SENT_MS = 15_000;

/** Prevents double submission, which would produce a record twice or shift offsets twice. */
function sendOnce() {
  /** @type {Set<EventTarget | null>} */
  const sent = new Set();
  document.addEventListener('submit', (event) => {
    const form = event.target;
    if (!(form instanceof HTMLFormElement) || form.getAttribute('method') !== 'post') return;
    if (sent.has(form)) event.preventDefault();
    else setTimeout(() => sent.delete(form), SENT_MS);
    sent.add(form);
  });
  // After navigating back to the page, a resubmission is intentional.
  window.addEventListener('pageshow', () => sent.clear());
}

/** Makes overflowing elements focusable, so that they can be scrolled with the keyboard. */
function makeOverflowFocusable() {
  for (const part of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('.scroll, pre'))) {
    if (part.scrollWidth > part.clientWidth || part.scrollHeight > part.clientHeight) part.tabIndex = 0;
    else part.removeAttribute('tabindex');
  }
}

document.addEventListener('input', applyFilters);
document.addEventListener('toggle', makeOverflowFocusable, true);
window.addEventListener('resize', makeOverflowFocusable);
for (const button of /** @type {NodeListOf<HTMLButtonElement>} */ (document.querySelectorAll('[data-live]'))) followLive(button);
for (const button of /** @type {NodeListOf<HTMLButtonElement>} */ (document.querySelectorAll('[data-copy]'))) {
  button.hidden = false;
  button.addEventListener('click', () => void copy(button, () => textAt(button.dataset.copy ?? '')));
}
for (const form of /** @type {NodeListOf<HTMLFormElement>} */ (document.querySelectorAll('[data-find]'))) filterOnInput(form);
showTimes(document);
showStars(document);
listFavourites();
showCommands();
applyFilters();
makeOverflowFocusable();
refreshParts();
sendOnce();
