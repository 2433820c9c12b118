// @ts-check
// Favourite topics, the record editor and the config form.

import { PREFIX, enhance, pageOf } from './dom.js';

// The clusters behind one proxy share the browser's storage.
const FAVOURITES = `favourite topics${PREFIX}`;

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
 * Adds a favourite toggle to a topic. Favourites are stored in the browser, and shown above the topic list.
 * @param {HTMLElement} slot
 */
function showStar(slot) {
  const name = slot.dataset.favourite ?? '';
  const star = document.createElement('button');
  star.className = 'star';
  star.ariaLabel = `Favourite ${name}`;
  star.ariaPressed = String(favourites().includes(name));
  star.addEventListener('click', () => {
    const others = favourites().filter((one) => one !== name);
    const isChosen = star.ariaPressed !== 'true';
    localStorage.setItem(FAVOURITES, JSON.stringify(isChosen ? [...others, name].sort() : others));
    star.ariaPressed = String(isChosen);
    listFavourites();
  });
  slot.replaceChildren(star);
}

function listFavourites() {
  const list = document.getElementById('favourites');
  const names = favourites();
  if (!list) return;
  list.hidden = names.length === 0;
  list.replaceChildren(...names.map((name) => {
    const link = document.createElement('a');
    link.href = `${PREFIX}/console/topics/${encodeURIComponent(name)}`;
    link.textContent = `★ ${name}`;
    return link;
  }));
}

/** How long typing must pause before the editor's fields are checked, in milliseconds. */
const CHECK_DELAY_MS = 250;

/**
 * Checks the fields of the record editor as the user types. The node encodes them as it would to produce the record.
 * @param {HTMLFormElement} form
 */
function checkWhileTyping(form) {
  let timer = 0;
  let request = new AbortController();
  const check = async () => {
    const body = new URLSearchParams(/** @type {[string, string][]} */ ([...new FormData(form)]));
    const response = await fetch(form.dataset.check ?? '', { method: 'POST', body, signal: request.signal });
    const lines = await pageOf(response);
    for (const area of form.querySelectorAll('textarea')) {
      const id = `${area.id}-status`;
      const [shown, fresh] = [document.getElementById(id), lines.getElementById(id)];
      area.ariaInvalid = fresh?.querySelector('.failing') ? 'true' : null;
      // Screen readers announce every replacement.
      if (shown?.textContent !== fresh?.textContent) shown?.replaceChildren(...(fresh?.childNodes ?? []));
    }
  };
  const update = () => {
    showEditorState(form);
    clearTimeout(timer);
    request.abort();
    request = new AbortController();
    // If the check fails, submitting reports why.
    timer = setTimeout(() => check().catch(() => {}), CHECK_DELAY_MS);
  };
  form.addEventListener('input', update);
  form.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) form.requestSubmit();
  });
  update();
}

/**
 * Returns the text area and the format menu of the key, the value or the headers.
 * @param {HTMLFormElement} form
 * @param {string} name
 */
function editorField(form, name) {
  return {
    area: /** @type {HTMLTextAreaElement} */ (form.elements.namedItem(name)),
    menu: /** @type {HTMLSelectElement} */ (form.elements.namedItem(`${name}_as`)),
  };
}

/**
 * Locks the fields whose text is not used, and offers a sample where a schema is chosen.
 * @param {HTMLFormElement} form
 */
function showEditorState(form) {
  for (const name of ['key', 'value', 'headers']) {
    const { area, menu } = editorField(form, name);
    area.readOnly = menu.value === 'original' || (name === 'value' && new FormData(form).has('null'));
    const button = /** @type {HTMLElement | null} */ (form.querySelector(`[data-sample=${name}]`));
    if (button) button.hidden = area.readOnly || !menu.value.startsWith('schema:');
  }
}

/**
 * Replaces a field's text with a sample for the chosen schema. Undo restores the text.
 * @param {HTMLButtonElement} button
 */
async function insertSample(button) {
  if (!button.form) return;
  const { area, menu } = editorField(button.form, button.dataset.sample ?? '');
  const query = new URLSearchParams({ [menu.name]: menu.value });
  const page = await pageOf(await fetch(`${button.form.getAttribute('action')}?${query}`));
  const sample = /** @type {HTMLTextAreaElement | null} */ (page.getElementById(area.id));
  if (!sample?.value) return;
  area.focus();
  area.select();
  document.execCommand('insertText', false, sample.value);
}

/**
 * Fills the config form with the chosen config's value and description, and connects the table's Edit buttons to it.
 * @param {HTMLDetailsElement} details
 */
function editConfigs(details) {
  const [menu, input] = [details.querySelector('select'), /** @type {HTMLInputElement | null} */ (details.querySelector('[name=value]'))];
  if (!menu || !input) return;
  const fill = () => {
    const { value, about } = menu.selectedOptions[0]?.dataset ?? {};
    input.value = value ?? '';
    details.querySelector('p[data-about]')?.replaceChildren(about ?? '');
    input.dispatchEvent(new Event('input', { bubbles: true }));
  };
  menu.addEventListener('change', fill);
  fill();
  for (const button of /** @type {NodeListOf<HTMLElement>} */ (document.querySelectorAll('[data-edit]'))) {
    button.hidden = false;
    button.addEventListener('click', () => {
      details.open = true;
      menu.value = button.dataset.edit ?? '';
      fill();
      input.focus();
      input.select();
    });
  }
}

/**
 * Hides a form's command while a field has a value that only the console accepts.
 * @param {HTMLInputElement} input
 */
function hideInvalidCommand(input) {
  const accepted = new RegExp(`^(?:${input.dataset.commandAccepts})$`, 'i');
  input.addEventListener('input', () => {
    const line = input.form?.querySelector('.actions > code.command')?.parentElement;
    if (line) line.hidden = !accepted.test(input.value.trim());
  });
}

enhance('form[data-check]', checkWhileTyping);
enhance('[data-sample]', (/** @type {HTMLButtonElement} */ button) => button.addEventListener('click', () => void insertSample(button)));
enhance('[data-command-accepts]', hideInvalidCommand);
enhance('#change-config', editConfigs);
enhance('[data-favourite]', showStar);
enhance('#favourites', listFavourites);
