// @ts-check
// Finding and reading records.

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { bootstrap, unique, until } = require('../chronik.js')
const { chronik, open, test } = require('./support.js')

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
