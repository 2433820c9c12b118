// @ts-check
// The overview, groups, nodes and the audit log.

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { writeFileSync } = require('node:fs')
const { start, bootstrap, unique, until } = require('../chronik.js')
const { checkPage, chronik, open, shop, test, threeNodes } = require('./support.js')

/** @typedef {import('playwright-core').Page} Page */

/**
 * Reloads the page until it has an element.
 * @param {Page} page
 * @param {import('playwright-core').Locator} locator
 */
function reloadUntil(page, locator) {
  return until(String(locator), async () => await locator.count() > 0 || !await page.reload(), 90)
}

/**
 * @param {Page} page
 * @param {string} name
 */
function tile(page, name) {
  return page.locator('.tiles > div', { has: page.getByText(name, { exact: true }) }).locator('dd')
}

/**
 * Returns the text of each cell of a row.
 * @param {import('playwright-core').Locator} row
 */
function cells(row) {
  return row.locator('th, td').allTextContents()
}

/**
 * Checks that no table needs horizontal scrolling.
 * @param {Page} page
 * @param {number} width
 */
async function checkTablesFit(page, width = 400) {
  const before = page.viewportSize()
  await page.setViewportSize({ width, height: 800 })
  const overflows = await page.locator('html, .scroll').evaluateAll((all) => all.map((one) => one.scrollWidth - one.clientWidth))
  assert.equal(Math.max(...overflows), 0, page.url())
  if (before) await page.setViewportSize(before)
}

/**
 * Sends a REST request, which must succeed.
 * @param {string} url
 * @param {string} method
 * @param {object} [body]
 * @param {string} [type]
 */
async function rest(url, method, body, type = 'application/vnd.kafka.v2+json') {
  const response = await fetch(url, { method, headers: { 'content-type': type }, body: JSON.stringify(body) })
  assert.ok(response.ok, await response.text())
}

test('why is this consumer behind: a stuck partition is found, and reset alone', async (context) => {
  const { broker, origin } = await shop()
  const [topic, group] = [unique('invoices'), unique('invoicing')]
  chronik(broker, ['topic', 'create', topic, '--partitions', '3'])
  const invoices = (/** @type {number} */ length) => '{"invoice":"paid"}\n'.repeat(length)
  chronik(broker, ['produce', topic, '--partition', '1'], invoices(4_711))
  const records = [{ value: 'not an invoice', partition: 1, timestamp: Date.now() - 3.5 * 3_600_000 }]
  await rest(`${origin}/v1/topics/${topic}/records`, 'POST', { records }, 'application/json')
  chronik(broker, ['produce', topic, '--partition', '1'], invoices(25_288))
  chronik(broker, ['produce', topic, '--partition', '2'], '{"invoice":"late"}\n')
  chronik(broker, ['group', 'reset-offsets', group, '--topic', topic, '--to-earliest', '--execute'])
  const page = await open(context, origin)
  await page.goto(`/console/groups/${group}?topic=${topic}&partition=1&to=offset&value=many`)
  await page.getByRole('alert').getByText('expected a number').waitFor()
  await page.getByLabel('Offset, count or timestamp').fill('4,711')
  await page.getByRole('button', { name: 'Preview' }).click()
  await page.getByRole('button', { name: 'Reset offsets' }).click()
  await page.waitForURL(`**/console/groups/${group}`)

  await page.goto('/console')
  const first = page.locator('#behind tbody tr').first()
  await reloadUntil(page, first.filter({ hasText: '25,290' }))
  assert.deepEqual(await cells(first), [group, '25,290', '–', 'Empty', '0'])
  await checkPage(page)
  await first.getByRole('link').click()
  await page.getByText(`Most of the lag is in ${topic}-1`).waitFor()
  const row = page.locator('#partitions tbody tr').first()
  await reloadUntil(page, row.filter({ hasText: '3 h' }))
  assert.deepEqual((await cells(row)).slice(0, 6), [`${topic}-1`, '25,289', '3 h', 'unassigned', '4,711', '30,000'])
  assert.equal(await row.getByRole('link', { name: 'Next record' }).getAttribute('href'), `/console/topics/${topic}/records/1/4711`)
  await row.getByRole('link', { name: 'Skip it' }).click()
  await page.getByText('The group will skip 1 record, and consume 0 records again.').waitFor()
  await checkTablesFit(page)
  await checkPage(page)
  await page.getByRole('button', { name: 'Reset offsets' }).click()
  await page.waitForURL(`**/console/groups/${group}`)
  const [{ offsets }] = JSON.parse(chronik(broker, ['group', 'describe', group, '--json']))
  assert.deepEqual(offsets.map((/** @type {{ committed: number }} */ one) => one.committed), [0, 4712, 0])

  const remove = page.getByRole('button', { name: `Delete ${group}` })
  assert.equal(await remove.isVisible(), false)
  await page.getByText('Delete the group').click()
  await remove.click()
  await page.waitForURL('**/console/groups')
  assert.equal(await page.getByRole('link', { name: group }).count(), 0)
  await page.getByRole('link', { name: 'Lag' }).click()
  await page.waitForURL('**sort=-lag')
  await checkPage(page)
})

test('why is this consumer behind: a member that never committed', async (context) => {
  const { origin } = await shop()
  const group = unique('analytics')
  const member = `${origin}/consumers/${group}/instances/one`
  await rest(`${origin}/consumers/${group}`, 'POST', { name: 'one', 'auto.commit.enable': 'false' })
  context.after(() => rest(member, 'DELETE'))
  await rest(`${member}/subscription`, 'POST', { topics: ['orders-archive'] })
  const page = await open(context, origin)
  await page.goto('/console')
  const row = page.locator('#behind tr', { hasText: group })
  await until('the member is assigned its partitions', async () => {
    await rest(`${member}/records?timeout=100`, 'GET')
    await page.reload()
    return await row.filter({ hasText: '6,000 records' }).count() > 0
  }, 90)
  await row.getByRole('link').click()
  await page.getByText('never committed an offset in 6 partitions').waitFor()
  assert.equal(await tile(page, 'Lag').textContent(), 'unknown')
  assert.match((await cells(page.locator('#uncommitted tbody tr').first()))[2] ?? '', /^\S+ \/?127\.0\.0\.1$/)
  await checkTablesFit(page)
  await checkPage(page)
})

test('who changed this: the audit log is filtered by resource', async (context) => {
  const { broker, origin } = await shop()
  const topic = unique('refunds')
  chronik(broker, ['topic', 'create', topic, `${topic}-eu`])
  chronik(broker, ['topic', 'alter', topic, '--set', 'retention.ms=3600000'])
  const page = await open(context, origin)
  await page.goto('/console')
  await page.getByRole('link', { name: 'Audit log' }).click()
  await reloadUntil(page, page.getByText('retention.ms=3600000 (1 hour)'))
  await checkTablesFit(page)
  await checkPage(page)
  await page.getByLabel('Resource').fill(topic)
  await page.getByRole('button', { name: 'Filter' }).click()
  await page.getByRole('status').getByText(/^2 matches in \d+ entries, back to .* no older entries/).waitFor()
  const [, principal, request, , outcome, change] = await cells(page.locator('tbody tr').first())
  assert.match(`${principal} ${request} ${outcome} ${change}`, /^User:ANONYMOUS127.0.0.1 IncrementalAlterConfigs.* done .*retention.ms=3600000/)
  await page.getByLabel('Since').fill('the other day')
  await page.getByRole('button', { name: 'Filter' }).click()
  await page.getByRole('alert').waitFor()
  assert.equal(await page.getByLabel('Resource').inputValue(), topic)
})

test('is a node in trouble: charts, disk and settings of another node, and its failure', async (context) => {
  // This test stops a node, which would disturb the tests that share a cluster.
  const { broker, nodes, stop } = await threeNodes(['--log-retention-ms', '259200000'])
  context.after(() => [1, 2, 3].forEach(stop))
  chronik(broker, ['topic', 'create', 'clicks', '--partitions', '1', '--replication-factor', '3'])
  /** @type {number[]} */
  const replicas = JSON.parse(chronik(broker, ['topic', 'describe', 'clicks', '--json']))[0].partitions[0].replicas
  const [leader = 0, serving = 0, failing = 0] = replicas
  const page = await open(context, `http://${nodes[serving - 1]}`)
  await page.goto('/console')
  await until('the overview counts the records of another node', async () => {
    chronik(broker, ['produce', 'clicks'], 'click\n'.repeat(5_000))
    await page.reload()
    return Number.parseFloat(await tile(page, 'Records in').textContent() ?? '') > 0
  })
  // One read, since the page refreshes.
  const [total, ...rates] = await tile(page, 'Records in').or(page.locator('#nodes tbody td:nth-child(3)')).allTextContents()
  assert.deepEqual(rates, [1, 2, 3].map((id) => (id === leader ? total : '0/s')))
  assert.match((await cells(page.locator('#busiest tr', { hasText: 'clicks' }))).join(' '), /^clicks [1-9][\d,.]*\/s \d+,000 Browse/)
  await page.locator('#nodes').getByRole('button', { name: 'Records in' }).click()
  assert.equal(await page.locator('#nodes tbody th').first().textContent(), `Node ${leader}`)
  await page.getByRole('link', { name: `Node ${leader}` }).click()
  await reloadUntil(page, page.getByRole('img', { name: 'Records in' }))
  assert.equal(await page.locator('.history').count(), 4)
  await page.getByRole('img', { name: 'Records in' }).hover()
  await page.locator('.peak').getByText(/\/s, (now|\d+ s ago)$/).waitFor()
  await page.getByText(/% used, .* free of .*Replicas take/).waitFor()
  await page.getByLabel('Filter').fill('log.retention.ms')
  assert.deepEqual(await cells(page.locator('#settings tbody tr:visible')), ['log.retention.ms', '3 days', 'set at startup', 'Edit log.retention.ms'])
  await page.getByRole('button', { name: 'Edit log.retention.ms' }).click()
  await page.getByLabel('New value').fill('6mo')
  await page.keyboard.press('Enter')
  await page.getByRole('row', { name: `${leader} 3 days (259200000) 180 days (15552000000)` }).waitFor()
  await page.getByRole('button', { name: 'Change log.retention.ms' }).click()
  await page.getByText('log.retention.ms is now 180 days').waitFor()
  // Checking all settings would take axe many seconds. These have the longest values.
  await page.getByLabel('Filter').fill('ssl')
  await checkPage(page)

  stop(failing)
  await page.goto('/console')
  await reloadUntil(page, page.getByText(`Node ${failing} is fenced, so its traffic and disk are omitted.`))
  await page.getByRole('link', { name: `Node ${failing}` }).click()
  const partition = page.getByRole('row', { name: 'clicks-0' })
  const [, state, , shown, isr] = await cells(partition)
  assert.deepEqual([state, shown], ['under-replicated', replicas.join(', ')])
  assert.match(isr ?? '', new RegExp(`^(${leader}, ${serving}|${serving}, ${leader}) without this node$`))
  await checkPage(page)
  await page.getByRole('link', { name: 'Nodes', exact: true }).click()
  await page.getByRole('heading', { name: 'Placement' }).waitFor()
  await checkPage(page)

  await page.getByRole('link', { name: 'Cluster settings' }).click()
  await page.getByLabel('Filter').fill('retention')
  await page.getByRole('button', { name: 'Edit log.retention.ms' }).click()
  await page.getByLabel('New value').fill('1d')
  await checkPage(page)
  await page.keyboard.press('Enter')
  for (const text of [`Node ${leader} keeps its own value`, `The effect on node ${failing} is unknown`, 'Records older than 1 day']) {
    await page.getByRole('alert').getByText(text).waitFor()
  }
  await checkPage(page)
})

test('long ids push no column out of view at 1360 px', async (context) => {
  const { broker, origin, stop } = await threeNodes(['--audit-topic', 'audit'])
  context.after(() => [1, 2, 3].forEach(stop))
  const name = `${unique('long')}.${'com.example.fraud_detection.'.repeat(7)}`
  const client = `${name}-0b8f3c1e-7a52-4d19-9e63-5c2f8a41d7b0-StreamThread-1-consumer`
  chronik(broker, ['topic', 'create', name])
  chronik(broker, ['produce', name], 'one\n')
  chronik(broker, ['group', 'reset-offsets', name, '--topic', name, '--to-earliest', '--execute'])
  chronik(broker, ['topic', 'alter', name, '--partitions', '2'])
  await rest(`${origin}/subjects/${name}-value/versions`, 'POST', { schema: '"string"' }, 'application/json')
  await fetch(`${origin}/console/access/quotas`, { method: 'POST', body: new URLSearchParams({ client, limit: 'request_percentage', value: '900' }) })
  const properties = `${process.env.SECURED_FOLDER}/long-id.properties`
  writeFileSync(properties, `client.id=${client}\n`)
  const member = spawn(String(process.env.BROKER), ['consume', name, '--group', name, '--follow', '--command-config', properties, '--bootstrap-server', broker], { stdio: 'ignore' })
  context.after(() => member.kill())
  const page = await open(context, origin, { viewport: { width: 1360, height: 800 } })
  await page.goto(`/console/groups/${name}`)
  await reloadUntil(page, page.locator('#partitions').getByText(client))
  await page.getByText("To skip a record, stop the group's members first.").waitFor()
  for (const path of [`/groups/${name}?to=latest`, '', '/groups', '/topics', `/topics/${name}`, '/schemas', '/access', '/audit']) {
    await page.goto(`/console${path}`)
    await reloadUntil(page, page.locator('table').getByText(name))
    await checkTablesFit(page, 1360)
  }
})

test('a user who may only read some topics lands on them', async (context) => {
  const origin = `https://${process.env.SECURED_BOOTSTRAP}`
  const folder = process.env.SECURED_FOLDER
  const admin = (/** @type {string[]} */ ...args) =>
    chronik(String(process.env.SECURED_BOOTSTRAP), [...args, '--ca', `${folder}/ca.pem`, '--user', 'admin', '--user-password-file', `${folder}/admin.pw`])
  admin('topic', 'create', 'orders-eu', 'wages')
  admin('user', 'create', 'reader', '--password-file', `${folder}/alice.pw`)
  admin('acl', 'allow', 'User:reader', 'read', '--topic', 'orders*')
  const page = await open(context, origin, { ignoreHTTPSErrors: true })
  await page.goto('/')
  await page.getByLabel('User').fill('reader')
  await page.getByLabel('Password').fill('alice-secret')
  await page.getByRole('button', { name: 'Sign in' }).click()
  await page.getByRole('heading', { name: 'Busiest topics' }).waitFor()
  await page.getByText('need the Describe operation on the cluster').waitFor()
  assert.doesNotMatch(await page.locator('main').textContent() ?? '', /wages/)
  await checkPage(page)
  await page.getByRole('link', { name: 'Browse orders-eu' }).click()
  await page.waitForURL('**/console/topics/orders-eu/records')
  assert.equal(await page.getByRole('link', { name: /^(Nodes|Access)$/ }).count(), 0)
  await page.goto('/console/nodes')
  await page.getByText('chronik acl allow').waitFor()
  assert.equal(await page.getByRole('button').count(), 0)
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

test('a cluster with traffic looks like the screenshot in the docs', async (context) => {
  const binary = process.env.BROKER
  assert.ok(binary)
  const broker = await start(binary, 'ignore')
  for (const [topic, partitions] of [['orders', '6'], ['payments', '3'], ['clicks', '12']]) {
    chronik(broker, ['topic', 'create', String(topic), '--partitions', String(partitions)])
  }
  const page = await open(context, `http://${broker}`, { viewport: { width: 1280, height: 770 } })
  // The chart starts at the second sample, ten seconds after startup.
  for (let second = 0; second < 22; second++) {
    const lines = Array.from({ length: 200 + 150 * (second % 5) }, (_, at) => `{"order":${at}}`).join('\n')
    chronik(broker, ['produce', 'orders'], `${lines}\n`)
    await new Promise((resolve) => setTimeout(resolve, 1000))
  }
  chronik(broker, ['group', 'reset-offsets', 'billing', '--topic', 'orders', '--to-earliest', '--execute'])
  await page.goto('/')
  await page.locator('.history path[d^="M"]').first().waitFor({ state: 'attached' })
  // Regenerate the documentation's screenshot if its path is given.
  if (process.env.CONSOLE_PICTURE) await page.screenshot({ path: process.env.CONSOLE_PICTURE })
})
