// @ts-check
// The console under a path prefix, behind a proxy that strips the prefix and one that passes it on.

const assert = require('node:assert/strict')
const { mkdtempSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const http = require('node:http')
const os = require('node:os')
const path = require('node:path')
const { CLIENT_SECRET, startProvider } = require('./provider.js')
const { checkPhone, chronik, freePort, open, test, threeNodes } = require('./support.js')

/** @typedef {import('playwright-core').Page} Page */

const PREFIX = '/tools/a'
const PASSWORD = 'the local password'
/** Users' text that looks like a link: a key, a header and a group id, and a value. */
const PATH_TEXT = '/console/text'
const LINK_TEXT = `<a href="${PATH_TEXT}">`

async function start() {
  const home = mkdtempSync(path.join(os.tmpdir(), 'chronik-proxy-'))
  process.on('exit', () => rmSync(home, { recursive: true, force: true }))
  const [password, secret, config] = [path.join(home, 'password'), path.join(home, 'secret'), path.join(home, 'chronik.toml')]
  const port = await freePort()
  const base = `http://127.0.0.1:${port}${PREFIX}`
  const provider = await startProvider(base)
  writeFileSync(password, PASSWORD)
  writeFileSync(secret, 'the cluster secret of the proxy tests')
  writeFileSync(config, Object.entries({
    security: 'required',
    'admin.password.file': password,
    'cluster.secret.file': secret,
    'audit.topic': 'audit',
    'http.path.prefix': PREFIX,
    'sso.issuer.url': provider.issuer,
    'sso.client.id': 'console',
    'sso.client.secret': CLIENT_SECRET,
    'sso.console.url': `${base}/console`
  }).map(([name, value]) => `"${name}" = ${JSON.stringify(value)}\n`).join(''))
  const credentials = ['--user', 'admin', '--user-password-file', password]
  const { broker, origin } = await threeNodes(['--config', config], credentials)
  const proxy = { strips: false }
  http.createServer((request, response) => {
    const { method, url = '' } = request
    if (!url.startsWith(`${PREFIX}/`)) return void response.writeHead(404).end()
    const headers = proxy.strips ? { ...request.headers, 'x-forwarded-prefix': PREFIX } : request.headers
    const forwarded = http.request(`${origin}${url.slice(proxy.strips ? PREFIX.length : 0)}`, { method, headers, agent: false }, (upstream) => {
      upstream.pipe(response.writeHead(Number(upstream.statusCode), upstream.headers))
    })
    request.pipe(forwarded.on('error', () => response.destroy()))
    response.on('close', () => forwarded.destroy())
  }).on('connection', (socket) => socket.unref()).listen(port, '127.0.0.1').unref()

  const admin = (/** @type {string[]} */ args, input = '') => chronik(broker, [...args, ...credentials], input)
  const topic = 'shop.checkout.orders-with-a-long-name'
  admin(['topic', 'create', topic, '--partitions', '2'])
  admin(['produce', topic, '--key', PATH_TEXT, '--header', `href=${PATH_TEXT}`], `${LINK_TEXT}\n{"href":"${PATH_TEXT}"}\n`)
  admin(['group', 'reset-offsets', PATH_TEXT, '--topic', topic, '--to-earliest', '--execute'])
  admin(['topic', 'create', 'dlq.orders', '--config', 'errors.deadletterqueue.group.enable=true'])
  admin(['group', 'alter', 'workers', '--set', 'errors.deadletterqueue.topic.name=dlq.orders'])
  admin(['group', 'reset-offsets', 'workers', '--share', '--topic', topic, '--to-earliest', '--execute'])
  admin(['acl', 'allow', 'Group:checkout-developers', 'read,describe', '--topic', 'shop.checkout.*'])
  const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`, 'content-type': 'application/json', connection: 'close' }
  const registered = await fetch(`${base}/subjects/dlq.orders-value/versions`, { method: 'POST', headers, body: JSON.stringify({ schema: '"string"' }) })
  assert.equal(registered.status, 200, await registered.text())
  return { admin, base, provider, proxy, topic }
}

/** @type {ReturnType<typeof start> | undefined} */
let shared

/**
 * Opens a page that fails the test with any request outside the prefix.
 * @param {import('node:test').TestContext} context
 * @param {boolean} strips
 */
async function setUp(context, strips) {
  shared ??= start()
  const cluster = await shared
  cluster.proxy.strips = strips
  const options = { permissions: ['clipboard-read', 'clipboard-write'] }
  return { ...cluster, page: await open(context, `${cluster.base}/`, options, cluster.provider.issuer) }
}

/** @param {Page} page @param {string} address */
async function signIn(page, address) {
  await page.goto(address)
  await page.getByLabel('User').fill('admin')
  await page.getByLabel('Password').fill(PASSWORD)
  await page.getByRole('button', { name: 'Sign in' }).click()
  await page.getByRole('button', { name: 'Sign out' }).waitFor()
}

/** Returns the attributes that hold a path of the console, and the links. Runs in the page. */
function pathsAndLinks() {
  const attributes = [...document.querySelectorAll('*')].flatMap((element) => [...element.attributes])
  const isPath = (/** @type {Attr} */ { name, value }) => name !== 'value' && value.startsWith(/^(href|src|.*action)$/.test(name) ? '/' : '/console')
  return {
    paths: attributes.filter(isPath).map(({ value }) => value),
    links: [...document.querySelectorAll('a')].map((link) => ({ href: link.href, isDownload: link.matches('[download], #export a') }))
  }
}

/** Returns what the links to the same kind of page have in common. @param {string} address */
function kindOf(address) {
  const { pathname, searchParams } = new URL(address)
  return `${pathname.replace(/\/\d+\b/g, '/0')}?${[...new Set(searchParams.keys())].sort()}`
}

test('every page keeps its links under the prefix, and fits a phone', async (context) => {
  const { page, base } = await setUp(context, true)
  await signIn(page, `${base}/`)
  const pages = new Map([[kindOf(page.url()), { href: page.url(), isDownload: false }]])
  for (const { href, isDownload } of pages.values()) {
    assert.ok(href.startsWith(`${base}/console`), `${href} is outside the prefix`)
    const response = isDownload ? await page.request.get(href) : await page.goto(href.replace(/#.*/, ''))
    assert.equal(response?.status(), 200, href)
    if (isDownload) continue
    const { paths, links } = await page.evaluate(pathsAndLinks)
    assert.deepEqual(paths.filter((one) => one !== PATH_TEXT && !one.startsWith(`${PREFIX}/console`)), [], href)
    assert.ok(!(await page.content()).includes(`${PREFIX}${PATH_TEXT}`), `${href} changes a user's text`)
    await page.evaluate(() => { for (const details of document.querySelectorAll('details')) details.open = true })
    await checkPhone(page)
    for (const link of links) if (!pages.has(kindOf(link.href))) pages.set(kindOf(link.href), link)
  }
  for (const part of ['/groups/%2Fconsole%2Ftext?', '/dead-letters?', '/records/0/0?', '/records/file?', '/nodes/0?', '/schemas/dlq']) {
    assert.ok([...pages.keys()].some((kind) => kind.includes(part)), `no link to ${part} was found`)
  }
})

for (const strips of [true, false]) {
  const proxy = `a proxy that ${strips ? 'strips' : 'keeps'} the prefix`

  test(`forms, scripts and downloads work behind ${proxy}`, async (context) => {
    const { page, base, admin } = await setUp(context, strips)
    const topic = `created-${strips}`
    await signIn(page, `${base}/console/topics`)
    assert.deepEqual((await page.context().cookies()).map((cookie) => cookie.path), [PREFIX])
    await page.getByText('New topic').click()
    await page.locator('[name=name]').fill(topic)
    await page.locator('[name=name]').press('Enter')
    await page.waitForURL(`${base}/console/topics/${topic}`)
    await page.getByRole('button', { name: `Favourite ${topic}` }).click()
    await page.goto(`${base}/console/topics`)
    await page.getByRole('link', { name: `★ ${topic}` }).click()
    await page.waitForURL(`${base}/console/topics/${topic}`)

    await page.goto(`${base}/console/topics/${topic}/records`)
    await page.getByRole('button', { name: 'Follow live' }).click()
    await page.getByText('Waiting for records').waitFor()
    admin(['produce', topic], `${LINK_TEXT}\n`)
    await page.getByRole('button', { name: 'Details' }).click()
    await page.getByRole('button', { name: 'Copy as JSON' }).click()
    await page.getByRole('button', { name: 'Copied' }).waitFor()
    assert.equal(JSON.parse(await page.evaluate(() => navigator.clipboard.readText())).value, LINK_TEXT)
    const download = page.waitForEvent('download')
    await page.getByRole('link', { name: 'Download the raw value' }).click()
    assert.equal(readFileSync(await (await download).path(), 'utf8'), LINK_TEXT)
    const checked = page.waitForResponse((response) => response.request().method() === 'POST' && response.ok())
    await page.getByRole('link', { name: 'Edit and send again' }).click()
    await checked
    assert.equal(await page.locator('textarea[name=value]').inputValue(), LINK_TEXT)

    const other = await page.request.post(`${base}/console/topics`, { headers: { origin: 'https://other.example' }, form: { name: 'other' } })
    assert.equal(other.status(), 403)
    await page.context().clearCookies()
    await page.locator('textarea[name=value]').press('Control+Enter')
    assert.equal(await page.getByRole('link', { name: 'Sign in' }).getAttribute('href'), `${PREFIX}/console/sign-in`)
  })

  test(`single sign-on and logout work behind ${proxy}`, async (context) => {
    const { page, base } = await setUp(context, strips)
    await page.goto(`${base}/console/topics?find=shop`)
    await page.getByRole('link', { name: 'Sign in with single sign-on' }).click()
    await page.getByLabel('Name').fill('alice')
    await page.getByRole('button', { name: 'Authenticate' }).click()
    await page.waitForURL(`${base}/console/topics?find=shop`)
    await page.getByRole('button', { name: 'Sign out' }).click()
    await page.getByRole('button', { name: 'End session' }).click()
    await page.waitForURL(`${base}/console/sign-in`)
    assert.deepEqual(await page.context().cookies(`${base}/`), [])
  })
}
