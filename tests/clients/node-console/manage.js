// @ts-check
// Topics, the record editor, schemas and access.

const assert = require('node:assert/strict')
const { start, bootstrap, unique, until } = require('../chronik.js')
const { checkPage, chronik, open, shop, test } = require('./support.js')

/** @typedef {import('playwright-core').Page} Page */

/**
 * Goes from the overview to a section, with one click.
 * @param {Page} page
 * @param {string} name
 */
async function openSection(page, name) {
  await page.goto('/console')
  await page.getByRole('navigation', { name: 'Console' }).getByRole('link', { name, exact: true }).click()
}

/**
 * Registers an Avro schema.
 * @param {string} origin
 * @param {string} subject
 * @param {unknown} schema
 */
async function register(origin, subject, schema) {
  const body = JSON.stringify({ schema: JSON.stringify(schema) })
  const response = await fetch(`${origin}/subjects/${subject}/versions`, { method: 'POST', headers: { 'content-type': 'application/json' }, body })
  assert.equal(response.status, 200, await response.text())
}

/** Creates a topic of Avro refunds in the shop. */
async function refunds() {
  const { broker, origin } = await shop()
  const topic = unique('refunds')
  chronik(broker, ['topic', 'create', topic])
  const amount = { name: 'amount', type: { type: 'bytes', logicalType: 'decimal', precision: 20, scale: 2 } }
  const schema = { type: 'record', name: 'Refund', fields: [{ name: 'order', type: 'long' }, amount] }
  await register(origin, `${topic}-value`, schema)
  const newer = { ...schema, fields: [...schema.fields, { name: 'reason', type: 'string', default: '' }] }
  return { broker, origin, topic, addVersion: () => register(origin, `${topic}-value`, newer) }
}

test('job: send a test record', async (context) => {
  const { broker, origin, topic, addVersion } = await refunds()
  await addVersion()
  const page = await open(context, origin)
  await openSection(page, 'Topics')
  await page.getByRole('link', { name: `Produce: ${topic}` }).click()
  const value = page.getByLabel('Value', { exact: true })
  const status = page.locator('#record-value-status')
  assert.deepEqual(Object.keys(JSON.parse(await value.inputValue())), ['order', 'amount', 'reason'])
  await status.getByText(/^Matches schema/).waitFor()

  await value.fill('{"order": 4711,')
  await status.getByText(/invalid JSON.*line 1/).waitFor()
  const wrong = '{"order": "many", "amount": 1}'
  await value.fill(wrong)
  await status.getByText(/does not match the schema: order/).waitFor()
  await page.getByRole('button', { name: `Produce to ${topic}` }).click()
  await page.getByRole('alert').getByText('Nothing was produced').waitFor()
  assert.deepEqual([await value.inputValue(), await value.getAttribute('aria-invalid')], [wrong, 'true'])
  await checkPage(page)

  await page.getByLabel('Value format').selectOption({ label: 'Avro, version 1' })
  await page.getByRole('button', { name: 'Insert a sample value' }).click()
  await until('the sample replaces the text', async () => await value.inputValue() !== wrong)
  assert.deepEqual(Object.keys(JSON.parse(await value.inputValue())), ['order', 'amount'])
  await value.fill('{"order": 9007199254740993, "amount": 1234567890123456.78}')
  await page.getByRole('button', { name: `Produce to ${topic}` }).click()
  const link = page.getByRole('status').getByRole('link', { name: 'Open the record' })
  assert.equal(await link.getAttribute('href'), `/console/topics/${topic}/records/0/0`)
  assert.match(chronik(broker, ['consume', topic, '--schema']), /^\{"order":9007199254740993,"amount":"?1234567890123456\.78"?\}\n$/)
  await checkPage(page)
})

test('job: fix and resend a record', async (context) => {
  const { broker, origin, topic, addVersion } = await refunds()
  // The overview lists the busiest topics. The newest refund has the wrong sign.
  const lines = Array.from({ length: 2_000 }, (_, at) => `order-${at + 2_712}\t{"order":${at + 2_712},"amount":"${at === 1_999 ? '-' : ''}5.00"}\n`)
  chronik(broker, ['produce', topic, '--key-separator', '\\t', '--header', 'source=web', '--value-schema-subject', `${topic}-value`], lines.join(''))
  await addVersion()
  const page = await open(context, origin)
  await page.goto('/console')
  await page.getByRole('link', { name: `Browse ${topic}` }).click()
  await page.getByRole('link', { name: '1,999', exact: true }).click()
  await page.getByRole('link', { name: 'Edit and send again' }).click()
  assert.equal(await page.getByLabel('Value format').locator(':checked').textContent(), 'Avro, version 1')
  await page.locator('#record-value-status').getByText('Unchanged').waitFor()
  const value = page.getByLabel('Value', { exact: true })
  await value.fill((await value.inputValue()).replace('-5.00', '5.00'))
  await page.getByRole('button', { name: `Produce to ${topic}` }).click()
  await page.getByText('Produced to partition 0 at offset 2,000.').waitFor()
  const [first, fixed] = chronik(broker, ['consume', topic, '--schema', '--json']).trim().split('\n').slice(-2).map((line) => JSON.parse(line))
  assert.deepEqual(fixed, { ...first, offset: 2_000, timestamp: fixed.timestamp, value: fixed.value })
  assert.deepEqual([fixed.value.order, Number(fixed.value.amount), 'reason' in fixed.value], [4711, 5, false])
})

test('job: who uses this topic?', async (context) => {
  const page = await open(context, (await shop()).origin)
  await openSection(page, 'Topics')
  await page.getByRole('link', { name: 'orders', exact: true }).click()
  const tile = (/** @type {string} */ name) => page.locator('.tiles div', { has: page.getByText(name, { exact: true }) }).locator('dd').innerText()
  assert.match(await tile('Records'), /^6,000/)
  assert.match(await tile('Size'), /^[\d.]+ KiB\s[\d.]+ [KM]iB with replicas$/)
  assert.equal(await tile('Retention time'), '7 days')
  assert.match(await page.getByRole('row', { name: /^billing/ }).innerText(), /6,000/)
  await page.getByRole('link', { name: 'shipping' }).waitFor()
  await page.getByText('Authorization is disabled').waitFor()
  await page.locator('.tiles div', { hasText: 'Records in' }).getByText(/^[\d,.]+\/s/).waitFor()
  assert.match(await page.locator('.topic-schemas').innerText(), /orders-value: Avro, version 1/)
  assert.equal(await page.getByRole('link', { name: 'Changes in the audit log' }).getAttribute('href'), '/console/audit?resource=orders')
  await page.locator('#partitions tbody tr').first().getByRole('cell', { name: /^\d, \d, \d$/ }).nth(1).waitFor()
  await checkPage(page)
})

test('job: find the largest topic', async (context) => {
  const page = await open(context, (await shop()).origin)
  await openSection(page, 'Topics')
  await page.getByRole('link', { name: 'Size' }).click()
  await page.waitForURL('**/*sort=-size')
  const names = await page.locator('#topics tbody th a').allTextContents()
  assert.equal(names.find((name) => ['audit', 'orders', 'payments'].includes(name)), 'orders')
  await page.getByRole('link', { name: 'Records: orders', exact: true }).waitFor()
  await checkPage(page)
})

test('job: lower the retention', async (context) => {
  const { broker, origin, topic } = await refunds()
  const page = await open(context, origin)
  await openSection(page, 'Topics')
  await page.getByRole('link', { name: topic, exact: true }).click()
  await page.getByRole('button', { name: 'Edit retention.ms' }).click()
  const value = page.getByLabel('New value')
  assert.equal(await value.inputValue(), '7 days')
  await value.fill('soon')
  await value.press('Enter')
  await page.locator('#change-config').getByRole('alert').getByText('or a duration such as').waitFor()
  await value.fill('3d')
  await checkPage(page)
  await value.press('Enter')
  await page.getByText('Records older than 3 days will be deleted.').waitFor()
  assert.doesNotMatch(chronik(broker, ['topic', 'describe', topic]), /retention\.ms/)
  await page.getByRole('button', { name: 'Change retention.ms' }).click()
  await page.getByRole('status').getByText('retention.ms is now 3 days (259200000).').waitFor()
  await page.getByRole('row', { name: /^retention\.ms 3 days 259200000 topic override/ }).waitFor()
  assert.match(chronik(broker, ['topic', 'describe', topic]), /retention\.ms/)
})

test('job: delete a schema', async (context) => {
  const { origin, topic, addVersion } = await refunds()
  await addVersion()
  const subject = `${topic}-value`
  const page = await open(context, origin)
  await openSection(page, 'Schemas')
  await page.getByRole('link', { name: subject }).click()
  await page.getByText('Delete version 2', { exact: true }).click()
  await page.getByRole('button', { name: 'Soft-delete version 2' }).click()
  await page.getByRole('heading', { name: 'Soft-deleted versions' }).waitFor()
  assert.deepEqual(await (await fetch(`${origin}/subjects/${subject}/versions`)).json(), [1])
  await page.getByText('Delete version 2 permanently').click()
  await checkPage(page)
  await page.getByText('Delete the subject', { exact: true }).click()
  await page.getByRole('button', { name: 'Soft-delete the subject' }).click()
  await page.getByText('Delete the subject permanently').click()
  await page.getByRole('textbox').fill(subject)
  await page.getByRole('button', { name: 'Permanently delete the subject' }).click()
  await page.waitForURL('**/console/schemas')
  assert.equal((await fetch(`${origin}/subjects/${subject}/versions?deleted=true`)).status, 404)
})

test('a reassignment without target nodes keeps its input', async (context) => {
  const page = await open(context, (await shop()).origin)
  await page.goto('/console/topics/payments')
  await page.getByText('Reassign replicas').click()
  await page.getByLabel('Replication factor').fill('2')
  await page.getByRole('button', { name: 'Preview' }).click()
  await page.getByRole('alert').getByText('no node is selected').waitFor()
  for (const node of ['Node 1', 'Node 2']) await page.getByLabel(node).check()
  await page.getByRole('button', { name: 'Preview' }).click()
  await page.getByText('chronik topic reassign payments --to-nodes 1,2 --replication-factor 2').waitFor()
  await checkPage(page)
})

test('a topic is created, produced to and deleted', async (context) => {
  const broker = await bootstrap()
  const page = await open(context, `http://${broker}`)
  const topic = unique('made')
  await page.goto('/')
  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByText('New topic').click()
  await page.getByLabel('Name').fill(topic)
  await page.getByLabel('Partitions').fill('2')
  await page.getByLabel('Retention time').fill('3d')
  assert.equal(await page.locator('code.command').textContent(), `chronik topic create ${topic} --partitions 2 --config retention.ms=3d`)
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByRole('link', { name: 'Produce', exact: true }).click()
  await page.getByLabel('Value', { exact: true }).fill('<img src=x onerror=alert(1)>')
  await page.getByRole('button', { name: `Produce to ${topic}` }).click()
  await page.getByText('Produced to partition 0 at offset 0.').waitFor()
  assert.equal(chronik(broker, ['consume', topic]), '<img src=x onerror=alert(1)>\n')
  await page.goto(`/console/topics/${topic}`)
  await page.getByText('Delete the topic').click()
  await page.getByRole('textbox', { name: 'Type the topic name' }).fill(topic)
  await page.getByRole('button', { name: `Delete ${topic}` }).click()
  await page.waitForURL('**/console/topics')
  assert.equal(await page.getByRole('link', { name: topic }).count(), 0)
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
  await page.locator('.tiles').getByText('0 by offsets').waitFor()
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
  await page.getByRole('link', { name: other, exact: true }).waitFor({ state: 'detached' })
  assert.equal(await page.getByRole('link', { name: one, exact: true }).isVisible(), true)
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

test('a double click writes one record', async (context) => {
  const broker = await bootstrap()
  const topic = unique('once')
  chronik(broker, ['topic', 'create', topic])
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}/produce`)
  await page.getByLabel('Value', { exact: true }).fill('once')
  let sent = 0
  const wait = (/** @type {number} */ ms) => new Promise((resolve) => setTimeout(resolve, ms))
  await page.route('**/produce', async (route) => {
    sent += 1
    await wait(1000)
    await route.continue()
  })
  await page.getByRole('button', { name: `Produce to ${topic}` }).evaluate(async (button) => {
    button.click()
    await new Promise((resolve) => setTimeout(resolve, 200))
    button.click()
  })
  await page.getByText('Produced to partition').waitFor()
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
  assert.equal(await form.locator('code.command').textContent(), `chronik quota set producer_byte_rate=1048576 --for-user ${user}`)
  await form.getByLabel('Limit').fill('1,536 KiB')
  assert.equal(await form.locator('code.command').isVisible(), false)
  await form.getByRole('button', { name: 'Set quota' }).click()
  const row = page.getByRole('row', { name: user })
  assert.match(await row.textContent() ?? '', /1,536 KiB/)
  assert.equal(await row.getByRole('button').count(), 0)
  await row.getByText('Remove', { exact: true }).click()
  await checkPage(page)
  await row.getByRole('button').click()
  await row.waitFor({ state: 'detached' })
})

test('an empty node explains how to create a topic', async (context) => {
  const binary = process.env.BROKER
  assert.ok(binary)
  const page = await open(context, `http://${await start(binary, 'ignore')}`)
  await page.goto('/console/topics')
  assert.match(await page.locator('main').textContent() ?? '', /There are no topics yet/)
})

test('job: configure a queue on its page', async (context) => {
  const { broker, origin } = await shop()
  const group = unique('workers')
  chronik(broker, ['topic', 'create', group])
  chronik(broker, ['group', 'reset-offsets', group, '--share', '--topic', group, '--to-earliest', '--execute'])
  const page = await open(context, origin)
  await page.goto(`/console/groups/${group}`)
  await page.getByRole('button', { name: 'Edit share.record.lock.duration.ms' }).click()
  await page.getByLabel('New value').fill('45s')
  await page.getByText(`chronik group alter ${group} --set share.record.lock.duration.ms=45s`).waitFor()
  await page.getByLabel('New value').press('Enter')
  await page.getByText('share.record.lock.duration.ms is now 45 seconds (45000).').waitFor()
  await checkPage(page)
  await page.getByText('Reset', { exact: true }).click()
  await page.getByRole('button', { name: 'Reset share.record.lock.duration.ms' }).click()
  await page.getByText('share.record.lock.duration.ms is now 30 seconds (30000).').waitFor()
  assert.equal(new URL(page.url()).pathname, `/console/groups/${group}`)
  chronik(broker, ['group', 'delete', group])
})

test("job: change and reset a subject's compatibility level", async (context) => {
  const { origin } = await shop()
  const page = await open(context, origin)
  await page.goto('/console/schemas/orders-archive-value')
  await page.getByText('Change the compatibility level').click()
  await page.getByLabel('FULL_TRANSITIVE').check()
  await checkPage(page)
  await page.getByRole('button', { name: 'Set the level' }).click()
  await page.getByText('FULL_TRANSITIVE (set for this subject)').waitFor()
  await page.getByText('Reset the compatibility level').click()
  await page.getByRole('button', { name: 'Reset the level' }).click()
  await page.getByText('Compatibility: BACKWARD (inherited)').waitFor()
})
