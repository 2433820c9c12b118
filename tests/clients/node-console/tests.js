// @ts-check

const assert = require('node:assert/strict')
const { execFileSync, spawnSync } = require('node:child_process')
const { readFileSync } = require('node:fs')
const path = require('node:path')
const { after, before, test } = require('node:test')
const { chromium } = require('playwright-core')
const { start, bootstrap, unique, until } = require('../chronik.js')

/** @typedef {import('playwright-core').Page} Page */

const script = path.join(__dirname, '../../../crates/console/assets/console.js')
const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')

/** @type {import('playwright-core').Browser} */
let browser

before(async () => {
  // Disable the browser's own background traffic.
  const quiet = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run']
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: quiet })
})
after(() => browser.close())

/**
 * Opens a page, and fails the test if it logs an error or sends a request to another origin.
 * @param {import('node:test').TestContext} context
 * @param {string} origin
 * @param {import('playwright-core').BrowserContextOptions} [options]
 */
async function open(context, origin, options = {}) {
  const visitor = await browser.newContext({ baseURL: origin, locale: 'en-GB', timezoneId: 'Asia/Tokyo', ...options })
  const page = await visitor.newPage()
  /** @type {string[]} */
  const problems = []
  page.on('pageerror', (error) => problems.push(String(error)))
  page.on('request', (request) => {
    if (!request.url().startsWith(origin)) problems.push(`requested ${request.url()}`)
  })
  context.after(async () => {
    await visitor.close()
    assert.deepEqual(problems, [])
  })
  return page
}

/**
 * @param {string} broker
 * @param {string[]} args
 * @param {string} [input]
 */
function chronik(broker, args, input = '') {
  const binary = process.env.BROKER
  assert.ok(binary, 'these tests write with the broker binary')
  return execFileSync(binary, [...args, '--bootstrap-server', broker], { input, encoding: 'utf8' })
}

/**
 * Returns axe's accessibility violations, with the page's own styles and scripts applied.
 * @param {Page} page
 */
async function inaccessible(page) {
  await page.evaluate(axe)
  // @ts-expect-error axe is a global of the page.
  const { violations } = await page.evaluate(() => axe.run())
  return violations.map((/** @type {{ id: string, nodes: { html: string }[] }} */ one) => `${one.id}: ${one.nodes[0]?.html}`)
}

test('the script passes type checking and lint', () => {
  const binaries = path.join(process.env.NODE_PATH ?? '', '.bin')
  for (const [binary, ...args] of [['tsc', '-p', __dirname], ['biome', 'lint', '--error-on-warnings', script, __filename]]) {
    const { status, stdout, stderr } = spawnSync(path.join(binaries, String(binary)), args, { encoding: 'utf8' })
    assert.equal(status, 0, `${binary}: ${stdout}${stderr}`)
  }
})

test('a topic is created, produced to, browsed and deleted', async (context) => {
  const broker = await bootstrap()
  const page = await open(context, `http://${broker}`)
  const topic = unique('made')
  await page.goto('/')
  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByText('New topic').click()
  await page.getByLabel('Name').fill(topic)
  await page.getByLabel('Partitions').fill('2')
  assert.equal(await page.locator('code.command').textContent(), `chronik topic create ${topic} --partitions 2`)
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByRole('link', { name: 'Records' }).click()
  await page.getByText('Produce a record').click()
  await page.getByLabel('Value', { exact: true }).fill('<img src=x onerror=alert(1)>')
  await page.getByRole('button', { name: `Produce to ${topic}` }).click()
  await page.locator('.record summary').click()
  assert.equal(await page.locator('.record pre').textContent(), '<img src=x onerror=alert(1)>')
  await page.goto(`/console/topics/${topic}`)
  await page.getByText('Delete the topic').click()
  await page.getByLabel('The topic and all its records').fill(topic)
  await page.getByRole('button', { name: `Delete ${topic}` }).click()
  await page.waitForURL('**/console/topics')
  assert.equal(await page.getByRole('link', { name: topic }).count(), 0)
})

test('the live view keeps up with a fast producer', async (context) => {
  const broker = await bootstrap()
  const topic = unique('live')
  chronik(broker, ['topic', 'create', topic, '--partitions', '2'])
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}/records`)
  await page.getByRole('button', { name: 'Follow live' }).click()
  // The node may not have started tailing yet.
  await until('the first record shows', async () => {
    chronik(broker, ['produce', topic], 'first\n')
    return await page.locator('.record.live').count() > 0
  })
  const lines = Array.from({ length: 20_000 }, (_, at) => `line ${at}`).join('\n')
  chronik(broker, ['produce', topic], `${lines}\n`)
  await page.getByText(/^20,\d+ records received$/).waitFor()
  assert.ok(await page.locator('.record').count() <= 200)
})

test('emptying a topic requires typing its name', async (context) => {
  const broker = await bootstrap()
  const topic = unique('emptied')
  chronik(broker, ['topic', 'create', topic])
  chronik(broker, ['produce', topic], 'one\ntwo\n')
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}`)
  await page.getByText('Empty the topic').click()
  const form = page.locator('form', { has: page.getByRole('button', { name: `Empty ${topic}` }) })
  assert.equal(await form.locator('code.command').textContent(), `chronik topic empty ${topic}`)
  await form.getByRole('textbox').fill('another')
  await form.getByRole('button', { name: `Empty ${topic}` }).click()
  assert.equal(await form.locator('input:invalid').count(), 1)
  await form.getByRole('textbox').fill(topic)
  await form.getByRole('button', { name: `Empty ${topic}` }).click()
  await page.getByRole('link', { name: 'Records' }).click()
  await page.getByText('0 records').waitFor()
})

test('the CLI command quotes any group id', async (context) => {
  const broker = await bootstrap()
  const topic = unique('quoted')
  const group = `${topic} it's; echo $(id) --x {group}`
  chronik(broker, ['topic', 'create', topic])
  chronik(broker, ['group', 'reset-offsets', group, '--topic', topic, '--to-earliest', '--execute'])
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/groups/${encodeURIComponent(group)}`)
  const shown = await page.locator('code.command').textContent()
  assert.equal(shown, `chronik group delete '${topic} it'\\''s; echo $(id) --x {group}'`)
})

test('a schema is registered after a compatibility check', async (context) => {
  const broker = await bootstrap()
  const subject = `${unique('orders')}-value`
  const page = await open(context, `http://${broker}`)
  /** @param {object[]} fields */
  const schema = (...fields) => JSON.stringify({ type: 'record', name: 'Order', fields: [{ name: 'amount', type: 'long' }, ...fields] })
  await page.goto('/console/schemas')
  await page.getByRole('link', { name: 'New schema' }).click()
  await page.getByLabel(/^Subject/).fill(subject)
  await page.locator('textarea[name=schema]').fill(schema())
  await page.getByRole('button', { name: 'Check compatibility' }).click()
  await page.getByText(`The schema is compatible, and would be version 1 of ${subject}`).waitFor()
  await page.getByRole('button', { name: 'Register' }).click()
  await page.waitForURL(`**/console/schemas/${subject}`)
  await page.getByRole('link', { name: 'New version' }).click()
  await page.locator('textarea[name=schema]').fill(schema({ name: 'note', type: 'string' }))
  await page.getByRole('button', { name: 'Check compatibility' }).click()
  assert.match(await page.getByRole('alert').textContent() ?? '', /incompatible with version 1.*'note'/)
  assert.equal(await page.getByRole('button', { name: 'Register' }).count(), 0)
  await page.locator('textarea[name=schema]').fill(schema({ name: 'note', type: 'string', default: '' }))
  await page.getByRole('button', { name: 'Check compatibility' }).click()
  assert.match(await page.locator('pre.difference ins').first().textContent() ?? '', /^\+ /)
  await page.getByRole('button', { name: 'Register' }).click()
  await page.getByRole('heading', { name: 'Version 2' }).waitFor()
})

test('long lists are filtered while typing', async (context) => {
  const broker = await bootstrap()
  const [one, other] = [unique('filter-one'), unique('filter-other')]
  chronik(broker, ['topic', 'create', one, other])
  const page = await open(context, `http://${broker}`)
  await page.goto('/console/topics')
  await page.getByRole('searchbox', { name: 'Filter' }).fill(one.toUpperCase())
  await page.getByRole('link', { name: other }).waitFor({ state: 'detached' })
  assert.equal(await page.getByRole('link', { name: one }).isVisible(), true)
  await page.reload()
  assert.equal(await page.getByRole('searchbox', { name: 'Filter' }).inputValue(), one.toUpperCase())
})

test('favourite topics are stored in the browser', async (context) => {
  const broker = await bootstrap()
  const topic = unique('star')
  chronik(broker, ['topic', 'create', topic])
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}`)
  await page.getByRole('button', { name: `Favourite ${topic}` }).click()
  await page.goto('/console/topics?find=nothing')
  await page.getByRole('navigation', { name: 'Favourites' }).getByRole('link').click()
  const star = page.getByRole('button', { name: `Favourite ${topic}`, pressed: true })
  await star.focus()
  await page.keyboard.press('Space')
  await page.goto('/console/topics')
  assert.equal(await page.getByRole('navigation', { name: 'Favourites' }).isVisible(), false)
})

test('a record is copied, downloaded, and sent again by a click', async (context) => {
  const broker = await bootstrap()
  const topic = unique('again')
  const value = '=1+1\n\n "quoted" <b>'
  chronik(broker, ['topic', 'create', topic])
  const body = JSON.stringify({ records: [{ value }] })
  await fetch(`http://${broker}/v1/topics/${topic}/records`, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
  const page = await open(context, `http://${broker}`, { permissions: ['clipboard-read', 'clipboard-write'] })
  await page.goto(`/console/topics/${topic}/records`)
  await page.locator('.record summary').click()
  await page.getByRole('button', { name: 'Copy as JSON' }).click()
  await page.getByRole('button', { name: 'Copied' }).waitFor()
  const copied = JSON.parse(await page.evaluate(() => navigator.clipboard.readText()))
  assert.deepEqual([copied.topic, copied.value], [topic, value])
  const started = page.waitForEvent('download')
  await page.getByRole('link', { name: 'CSV' }).click()
  const file = await started
  assert.equal(file.suggestedFilename(), `${topic}.csv`)
  assert.ok(readFileSync(await file.path(), 'utf8').includes(`"'${value.replaceAll('"', '""')}"`))
  await page.getByRole('link', { name: 'Send again' }).click()
  assert.equal(await page.locator('textarea[name=value]').inputValue(), value)
  assert.equal(await page.locator('.record').count(), 1)
  await page.getByRole('button', { name: `Produce to ${topic}` }).click()
  await page.locator('.record').nth(1).waitFor()
})

test('a double click writes one record', async (context) => {
  const broker = await bootstrap()
  const topic = unique('once')
  chronik(broker, ['topic', 'create', topic])
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}/records`)
  await page.getByText('Produce a record').click()
  await page.getByLabel('Value', { exact: true }).fill('once')
  let sent = 0
  const wait = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms))
  await page.route('**/records', async (route) => {
    sent += 1
    await wait(1000)
    await route.continue()
  })
  await page.getByRole('button', { name: `Produce to ${topic}` }).evaluate(async (button) => {
    button.click()
    await new Promise((resolve) => setTimeout(resolve, 200))
    button.click()
  })
  await page.locator('.record').waitFor()
  assert.equal(sent, 1)
  assert.equal(chronik(broker, ['consume', topic]), 'once\n')
})

test('a quota is set and removed', async (context) => {
  const broker = await bootstrap()
  const page = await open(context, `http://${broker}`)
  const user = unique('user')
  await page.goto('/console/access')
  await page.getByText('Add or change a quota').click()
  const form = page.locator('form', { has: page.getByRole('button', { name: 'Set quota' }) })
  await form.getByLabel('User').fill(user)
  await form.getByLabel('Limit').fill('1048576')
  assert.equal(await form.locator('code.command').textContent(), `kafka-configs.sh --bootstrap-server HOST:9092 --alter --user ${user} --add-config producer_byte_rate=1048576`)
  await form.getByRole('button', { name: 'Set quota' }).click()
  const row = page.getByRole('row', { name: user })
  assert.match(await row.textContent() ?? '', /1.0 MiB/)
  await row.getByRole('button').click()
  await row.waitFor({ state: 'detached' })
})

test('times are local, with UTC in the tooltip', async (context) => {
  const broker = await bootstrap()
  const topic = unique('times')
  chronik(broker, ['topic', 'create', topic])
  chronik(broker, ['produce', topic], 'now\n')
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}/records`)
  const time = page.locator('.record time')
  const [own, utc] = [await time.textContent(), await time.getAttribute('title')]
  const hour = (/** @type {string | null} */ text) => Number(text?.match(/(\d\d):\d\d:\d\d/)?.[1])
  assert.equal(hour(own), (hour(utc) + 9) % 24)
})

test('a page warns while its node is down, and recovers', async (context) => {
  const broker = await bootstrap()
  const page = await open(context, `http://${broker}`)
  await page.goto('/console/nodes')
  await page.route('**/console/nodes', (route) => route.abort())
  await page.getByRole('alert').waitFor()
  assert.match(await page.getByRole('alert').textContent() ?? '', /is not responding/)
  await page.unroute('**/console/nodes')
  await page.getByRole('alert').waitFor({ state: 'detached' })
})

test('every page is accessible: keyboard, screen reader, phone and dark mode', async (context) => {
  const broker = await bootstrap()
  const topic = unique('accessible')
  chronik(broker, ['topic', 'create', topic, '--partitions', '3'])
  chronik(broker, ['produce', topic, '--key', 'k'], '{"a":[1,2,{"b":"c"}]}\n')
  chronik(broker, ['group', 'reset-offsets', topic, '--topic', topic, '--to-earliest', '--execute'])
  const value = JSON.stringify({ schema: '{"type":"enum","name":"Colour","symbols":["RED"]}' })
  await fetch(`http://${broker}/subjects/${topic}-value/versions`, { method: 'POST', headers: { 'content-type': 'application/json' }, body: value })
  const paths = ['', '/schemas', `/schemas/${topic}-value`, `/new-schema?subject=${topic}-value`, '/topics', `/topics/${topic}`, `/topics/${topic}/records`, `/topics/${topic}/records?again=0:0`, '/access', '/moves?plan=rebalance', '/groups', `/groups/${topic}`, `/groups/${topic}?to=latest`, '/nodes', '/sign-in', '/none']
  for (const colorScheme of /** @type {const} */ (['light', 'dark'])) {
    const page = await open(context, `http://${broker}`, { colorScheme, viewport: { width: 400, height: 800 }, bypassCSP: true })
    for (const one of paths) {
      await page.goto(`/console${one}`)
      assert.deepEqual(await inaccessible(page), [], `${one} ${colorScheme}`)
      assert.equal(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), true, `${one} is too wide`)
    }
    await page.goto('/console')
    await page.keyboard.press('Tab')
    assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Skip to content')
  }
})

test('an authenticated user sees their topics until the session ends', async (context) => {
  const origin = `https://${process.env.SECURED_BOOTSTRAP}`
  const page = await open(context, origin, { ignoreHTTPSErrors: true })
  await page.goto('/console/topics')
  await page.getByLabel('User').fill('alice')
  await page.getByLabel('Password').fill('wrong')
  await page.getByRole('button', { name: 'Sign in' }).click()
  await page.getByRole('alert').waitFor()
  await page.getByLabel('User').fill('alice')
  await page.getByLabel('Password').fill('alice-secret')
  await page.getByRole('button', { name: 'Sign in' }).click()
  await page.waitForURL('**/console/topics')
  assert.equal(await page.getByText('alice', { exact: true }).count(), 1)
  const [cookie] = await page.context().cookies()
  assert.deepEqual([cookie?.httpOnly, cookie?.secure, cookie?.sameSite], [true, true, 'Strict'])
  await page.context().clearCookies()
  await page.getByRole('link', { name: 'Groups' }).click()
  await page.waitForURL('**/console/sign-in?next=*')
})

test('a cluster with traffic looks like the screenshot in the docs', async (context) => {
  const binary = process.env.BROKER
  assert.ok(binary)
  const broker = await start(binary, 'ignore')
  for (const [topic, partitions] of [['orders', '6'], ['payments', '3'], ['clicks', '12']]) {
    chronik(broker, ['topic', 'create', String(topic), '--partitions', String(partitions)])
  }
  const page = await open(context, `http://${broker}`, { viewport: { width: 1100, height: 620 } })
  // The chart starts at the second sample, ten seconds after startup.
  for (let second = 0; second < 22; second++) {
    const lines = Array.from({ length: 200 + 150 * (second % 5) }, (_, at) => `{"order":${at}}`).join('\n')
    chronik(broker, ['produce', 'orders'], `${lines}\n`)
    await new Promise((resolve) => setTimeout(resolve, 1000))
  }
  await page.goto('/')
  await page.locator('.history path[d^="M"]').first().waitFor({ state: 'attached' })
  // Regenerate the documentation's screenshot if its path is given.
  if (process.env.CONSOLE_PICTURE) await page.screenshot({ path: process.env.CONSOLE_PICTURE })
})

test('an empty node explains how to create a topic', async (context) => {
  const binary = process.env.BROKER
  assert.ok(binary)
  const page = await open(context, `http://${await start(binary, 'ignore')}`)
  await page.goto('/console/topics')
  assert.match(await page.locator('main').textContent() ?? '', /There are no topics yet/)
})
