// @ts-check
// The overview, groups, nodes and the audit log.

const assert = require('node:assert/strict')
const { start, bootstrap, unique } = require('../chronik.js')
const { chronik, open, test } = require('./support.js')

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
