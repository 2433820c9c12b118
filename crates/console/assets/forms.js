// @ts-check
// Submits forms without leaving the page, so that an error keeps the input, and shows their CLI commands.

import { PREFIX, copy, element, enhance, enhanceAll, isSignedOut, pageOf } from './dom.js';

/** @type {WeakSet<HTMLFormElement>} The forms that await a response. A second submission would produce a record twice. */
let pending = new WeakSet();

/** @param {SubmitEvent} event */
async function submit(event) {
  const form = event.target;
  if (!(form instanceof HTMLFormElement) || event.defaultPrevented) return;
  const button = event.submitter;
  // Fields named "method" or "action" hide the properties of these names.
  if ((button?.getAttribute('formmethod') ?? form.getAttribute('method')) !== 'post') return;
  const action = new URL(button?.getAttribute('formaction') ?? form.getAttribute('action') ?? '', location.href);
  // Password managers watch for a real navigation.
  if (action.pathname.startsWith(`${PREFIX}/console/sign-`)) return;
  event.preventDefault();
  if (pending.has(form)) return;
  pending.add(form);
  form.ariaBusy = 'true';
  const isLeaving = await send(form, action, button).catch(() => {
    showError(form, 'This node did not respond. Check whether the change was made before you submit again.');
    return false;
  });
  form.ariaBusy = null;
  if (!isLeaving) pending.delete(form);
}

/**
 * Sends a form as the browser would, and shows the result.
 * @param {HTMLFormElement} form
 * @param {URL} action
 * @param {HTMLElement | null} button
 * @returns {Promise<boolean>} Whether the browser is loading another page.
 */
async function send(form, action, button) {
  const fields = [...new FormData(form, button)].map(([name, value]) => [name, String(value).replace(/\r?\n/g, '\r\n')]);
  const response = await fetch(action, { method: 'POST', headers: { accept: 'text/html' }, body: new URLSearchParams(fields) });
  if (isSignedOut(response)) {
    const link = Object.assign(element('a', '', 'Sign in'), { href: `${PREFIX}/console/sign-in`, target: '_blank' });
    showError(form, 'Your session has ended. ', link, ' in another tab, then submit again.');
    return false;
  }
  if (response.redirected) {
    location.assign(response.url);
    return true;
  }
  const page = await pageOf(response);
  const failure = page.getElementById('failure');
  const main = page.getElementById('main');
  if (failure) showError(form, ...failure.childNodes);
  else if (!main) showError(form, `The request failed with status ${response.status}: ${page.body.textContent?.slice(0, 500)}`);
  else {
    document.title = page.title;
    document.getElementById('main')?.replaceWith(main);
    enhanceAll();
    main.querySelector('[role=alert], [role=status]')?.scrollIntoView({ block: 'nearest' });
  }
  return false;
}

/**
 * Shows an error above the form's button, in place of the previous one.
 * @param {HTMLFormElement} form
 * @param {(Node | string)[]} content
 */
function showError(form, ...content) {
  for (const old of form.querySelectorAll('.error')) old.remove();
  const error = element('div', 'error');
  error.setAttribute('role', 'alert');
  error.append(...content);
  const buttons = [...form.children].filter((child) => child.matches('button:not([type=button]), :has(button:not([type=button]))'));
  form.insertBefore(error, buttons.at(-1) ?? null);
  enhanceAll();
  error.scrollIntoView({ block: 'nearest' });
}

/**
 * Quotes a word for the shell. Group ids, for example, may contain anything, including shell commands.
 * @param {string} word
 */
function quoted(word) {
  return /^[\w@%+=:,./-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}

/**
 * Shows the equivalent CLI command below a form.
 * @param {HTMLFormElement} form
 */
function showCommand(form) {
  const line = element('p', 'actions');
  const code = element('code', 'command');
  line.append(code);
  form.append(line);
  const show = () => {
    const fields = new FormData(form);
    const words = (form.dataset.command ?? '').split(' --');
    const isFilled = (/** @type {string} */ word) => [...word.matchAll(/\{(\w+)\}/g)].every(([, name]) => fields.get(name ?? ''));
    const value = (/** @type {string} */ name) => fields.getAll(name).join(',').trim().split(/\s*\n\s*/).map(quoted).join(' --config ');
    const fill = (/** @type {string} */ word) => word.replace(/\{(\w+)\}/g, (_, name) => value(name));
    const command = words.filter((word, at) => at === 0 || isFilled(word)).map(fill).join(' --');
    // The CLI has a separate flag for default quotas.
    code.textContent = command.replace(/ --for-(user|client-id|ip) '\*'/g, ' --for-default $1');
    const isMissing = [...form.querySelectorAll('[required]')].some((field) => {
      const word = `{${field.getAttribute('name')}}`;
      return form.dataset.command?.includes(word) && !isFilled(word);
    });
    code.classList.toggle('incomplete', isMissing);
  };
  form.addEventListener('input', show);
  show();
}

/** @param {HTMLElement} code */
function addCopyButton(code) {
  const button = element('button', 'quiet copy', 'Copy');
  button.type = 'button';
  button.addEventListener('click', () => void copy(button, async () => code.textContent ?? ''));
  code.after(button);
}

document.addEventListener('submit', (event) => void submit(event));
// After navigating back to the page, a second submission is intentional.
window.addEventListener('pageshow', () => { pending = new WeakSet(); });
enhance('form.fields[data-command]', showCommand);
enhance('code.command', addCopyButton);
