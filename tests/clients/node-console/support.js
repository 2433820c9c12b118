// @ts-check
// What all browser tests share: the browser, checks that every page must pass, and a cluster with realistic data.

const assert = require('node:assert/strict')
const { execFileSync, spawn } = require('node:child_process')
const dgram = require('node:dgram')
const { mkdirSync, mkdtempSync, readFileSync, rmSync } = require('node:fs')
const net = require('node:net')
const os = require('node:os')
const path = require('node:path')
const runner = require('node:test')
const { chromium } = require('playwright-core')

/** @typedef {import('playwright-core').Page} Page */

const PHONE_WIDTH = 375
/** Only ends a test that hangs. Beside the other suites on two cores, a click can exceed Playwright's default of 30 s. */
const ACTION_TIMEOUT_MS = 180_000

const axe = readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')

/** @type {import('playwright-core').Browser} */
let browser

runner.before(async () => {
  // Disable the browser's own background traffic.
  const quiet = ['--disable-background-networking', '--disable-component-update', '--disable-sync', '--no-first-run']
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM, args: quiet })
})
runner.after(() => browser.close())

/**
 * Opens a page, and fails the test if it logs an error or sends a request to another origin.
 * @param {import('node:test').TestContext} context
 * @param {string} origin
 * @param {import('playwright-core').BrowserContextOptions} [options]
 * @param {string} [provider] The origin of an identity provider, which the page may visit too.
 */
async function open(context, origin, options = {}, provider = origin) {
  const visitor = await browser.newContext({ baseURL: origin, locale: 'en-GB', timezoneId: 'Asia/Tokyo', ...options })
  visitor.setDefaultTimeout(ACTION_TIMEOUT_MS)
  const page = await visitor.newPage()
  /** @type {string[]} */
  const problems = []
  page.on('pageerror', (error) => problems.push(String(error)))
  page.on('request', (request) => {
    if (![origin, provider].some((own) => request.url().startsWith(own))) problems.push(`requested ${request.url()}`)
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
  return execFileSync(binary, [...args, '--bootstrap-server', broker], { input, encoding: 'utf8', maxBuffer: 1 << 28 })
}

/**
 * Returns axe's accessibility violations, with the page's own styles and scripts applied.
 * @param {Page} page
 */
async function inaccessible(page) {
  if (!await page.evaluate(() => 'axe' in window)) await page.evaluate(axe)
  // @ts-expect-error axe is a global of the page.
  const { violations } = await page.evaluate(() => axe.run({ resultTypes: ['violations'] }))
  return violations.map((/** @type {{ id: string, nodes: { html: string }[] }} */ one) => `${one.id}: ${one.nodes[0]?.html}`)
}

/**
 * Declares a test, unless MATCH is set to a regular expression that its name does not match.
 * @param {string} name
 * @param {(context: import('node:test').TestContext) => void | Promise<void>} run
 */
function test(name, run) {
  if (new RegExp(process.env.MATCH ?? '').test(name)) runner.test(name, run)
}

/** Returns the short words that are broken across lines. Runs in the page. */
function brokenWords() {
  const broken = []
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)
  const range = document.createRange()
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    if (node.parentElement?.closest('pre, textarea, svg')) continue
    for (const { 0: word, index } of node.textContent?.matchAll(/[\p{L}\d]{2,24}/gu) ?? []) {
      range.setStart(node, index)
      range.setEnd(node, index + word.length)
      if (new Set([...range.getClientRects()].map((box) => Math.round(box.top))).size > 1) broken.push(word)
    }
  }
  return broken
}

/** Returns the page or the tables that must be scrolled sideways. Runs in the page. */
function tooWide() {
  const parts = [document.documentElement, ...document.querySelectorAll('.scroll')]
  return parts.filter((part) => part.scrollWidth > part.clientWidth).map((part) => `${part.localName}: ${part.textContent.slice(0, 80)}`)
}

/**
 * Checks that at 375 px neither the current page nor a table overflows.
 * @param {Page} page
 */
async function checkPhone(page) {
  await page.setViewportSize({ width: PHONE_WIDTH, height: 800 })
  await page.evaluate(() => dispatchEvent(new Event('resize')))
  assert.deepEqual(await page.evaluate(tooWide), [], `${page.url()} is wider than a phone`)
}

/**
 * Checks the current page: axe passes in light at 1280 px and in dark at 375 px, and at 375 px nothing overflows or breaks
 * in the middle of a word. If SCREENSHOTS names a directory, saves both views there.
 * @param {Page} page
 */
async function checkPage(page) {
  const before = page.viewportSize()
  const address = new URL(page.url())
  const name = `${address.pathname}${address.search}`
  for (const [colorScheme, width] of /** @type {const} */ ([['light', 1280], ['dark', PHONE_WIDTH]])) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize({ width, height: 800 })
    await page.evaluate(() => dispatchEvent(new Event('resize')))
    if (process.env.SCREENSHOTS) {
      mkdirSync(process.env.SCREENSHOTS, { recursive: true })
      const file = `${name.replace(/\W+/g, '-').slice(1, 100)}-${colorScheme}.png`
      await page.screenshot({ path: path.join(process.env.SCREENSHOTS, file), fullPage: true })
    }
    assert.deepEqual(await inaccessible(page), [], `${name} ${colorScheme}`)
    assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than ${width} px`)
  }
  await checkPhone(page)
  assert.deepEqual(await page.evaluate(brokenWords), [], `${name} breaks words on a phone`)
  await page.emulateMedia({ colorScheme: 'light' })
  if (before) await page.setViewportSize(before)
}

/**
 * Returns a free port below the range from which outgoing connections take theirs, and above that of the Rust
 * tests. A UDP socket on the same port reserves it for this process, also while its node is down.
 * @returns {Promise<number>}
 */
function freePort() {
  const port = 30_000 + Math.floor(Math.random() * 2_000)
  return new Promise((resolve) => {
    const retry = () => resolve(freePort())
    const lock = dgram.createSocket('udp4').once('error', retry).unref()
    const probe = net.createServer().once('error', retry)
    lock.bind(port, '127.0.0.1', () => probe.listen(port, '127.0.0.1', () => probe.close(() => resolve(port))))
  })
}

/**
 * Starts three nodes, which exit with this process. `stop(id)` kills one, and `start(id)` restarts it.
 * @param {string[]} flags
 * @param {string[]} credentials The flags with which the CLI authenticates.
 */
async function threeNodes(flags = [], credentials = []) {
  const home = mkdtempSync(path.join(os.tmpdir(), 'chronik-console-'))
  const ports = await Promise.all([freePort(), freePort(), freePort()])
  const nodes = ports.map((port) => `127.0.0.1:${port}`)
  const peers = nodes.map((address, at) => `${at + 1}@${address}`).join(',')
  /** @type {Map<number, import('node:child_process').ChildProcess>} */
  const running = new Map()
  const start = (/** @type {number} */ id) => {
    const own = ['--node-id', String(id), '--listen', String(nodes[id - 1]), '--data-dir', path.join(home, String(id))]
    const args = ['raft-cluster', ...own, '--peers', peers, '--until-stdin-closes', ...flags]
    const node = spawn(String(process.env.BROKER), args, { stdio: ['pipe', 'ignore', 'ignore'] })
    for (const handle of [node, node.stdin]) handle.unref()
    running.set(id, node)
  }
  const stop = (/** @type {number} */ id) => running.get(id)?.kill('SIGKILL')
  process.on('exit', () => {
    for (const id of running.keys()) stop(id)
    rmSync(home, { recursive: true, force: true, maxRetries: 5 })
  })
  for (const id of [1, 2, 3]) start(id)
  const broker = nodes.join(',')
  chronik(broker, ['cluster', 'status', '--wait', '--timeout', '90', ...credentials])
  return { broker, nodes, origin: `http://${nodes[0]}`, start, stop }
}

const ORDER = {
  type: 'record',
  name: 'Order',
  namespace: 'shop',
  fields: [
    { name: 'id', type: 'long' },
    { name: 'customer', type: 'string' },
    { name: 'status', type: { type: 'enum', name: 'Status', symbols: ['NEW', 'PAID', 'SHIPPED', 'CANCELLED'] } },
    { name: 'price', type: { type: 'bytes', logicalType: 'decimal', precision: 20, scale: 2 } },
    { name: 'placed', type: { type: 'long', logicalType: 'timestamp-millis' } },
    { name: 'note', type: ['null', 'string'], default: null }
  ]
}

/** @type {ReturnType<typeof threeNodes> | undefined} */
let shared

/**
 * Returns the three nodes that the job tests share. Tests may add to the cluster, and must restart a node that they stop.
 * - `orders` (indexed) and `orders-archive` (not indexed): 6 partitions, and the Avro orders 1 to 6,000, with the key
 *   `order-ID` and the header `source=web`. Order 4711 is SHIPPED.
 * - `payments`: 3 partitions, 300 JSON records. `audit`: the audit log.
 * - The group `billing` is at the start of `orders`, and `shipping` at its end. Neither has members.
 */
function shop() {
  shared ??= threeNodes(['--audit-topic', 'audit']).then(async (cluster) => {
    const { broker, origin } = cluster
    chronik(broker, ['topic', 'create', 'orders', '--partitions', '6', '--search'])
    chronik(broker, ['topic', 'create', 'orders-archive', '--partitions', '6'])
    chronik(broker, ['topic', 'create', 'payments', '--partitions', '3'])
    const order = (/** @type {number} */ id) => `order-${id}\t${JSON.stringify({
      id,
      customer: `customer-${id % 97}`,
      status: ['NEW', 'PAID', 'CANCELLED', 'SHIPPED'][id % 4],
      price: `${id % 200}.${String(id % 100).padStart(2, '0')}`,
      placed: new Date(Date.UTC(2026, 0, 1) + id * 60_000).toISOString(),
      note: id % 10 === 0 ? 'leave at the front desk' : null
    })}\n`
    const orders = Array.from({ length: 6_000 }, (_, at) => order(at + 1)).join('')
    for (const topic of ['orders', 'orders-archive']) {
      const body = JSON.stringify({ schema: JSON.stringify(ORDER) })
      // The commands below block this process, so it would not notice that the node closed an idle connection.
      const response = await fetch(`${origin}/subjects/${topic}-value/versions`, { method: 'POST', headers: { 'content-type': 'application/json', connection: 'close' }, body })
      assert.equal(response.status, 200, await response.text())
      chronik(broker, ['produce', topic, '--key-separator', '\\t', '--header', 'source=web', '--value-schema-subject', `${topic}-value`], orders)
    }
    chronik(broker, ['produce', 'payments'], Array.from({ length: 300 }, (_, at) => `{"order":${at + 1},"amount":${at}.50,"currency":"EUR"}\n`).join(''))
    chronik(broker, ['group', 'reset-offsets', 'billing', '--topic', 'orders', '--to-earliest', '--execute'])
    chronik(broker, ['group', 'reset-offsets', 'shipping', '--topic', 'orders', '--to-latest', '--execute'])
    return cluster
  })
  return shared
}

module.exports = { checkPage, checkPhone, chronik, freePort, open, shop, test, threeNodes }
