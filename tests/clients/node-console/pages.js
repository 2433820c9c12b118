// @ts-check
// What all pages have in common.

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const { readdirSync } = require('node:fs')
const path = require('node:path')
const { bootstrap, unique } = require('../chronik.js')
const { checkPage, chronik, open, test } = require('./support.js')

test('the scripts pass type checking and lint', () => {
  const assets = path.join(__dirname, '../../../crates/console/assets')
  const scripts = (/** @type {string} */ directory) => readdirSync(directory).filter((name) => name.endsWith('.js')).map((name) => path.join(directory, name))
  const binaries = path.join(process.env.NODE_PATH ?? '', '.bin')
  for (const [binary, ...args] of [['tsc', '-p', __dirname], ['biome', 'lint', '--error-on-warnings', ...scripts(assets), ...scripts(__dirname)]]) {
    const { status, stdout, stderr } = spawnSync(path.join(binaries, String(binary)), args, { encoding: 'utf8' })
    assert.equal(status, 0, `${binary}: ${stdout}${stderr}`)
  }
})

test('times show UTC beside local time, in a format that forms accept', async (context) => {
  const broker = await bootstrap()
  const topic = unique('times')
  chronik(broker, ['topic', 'create', topic])
  chronik(broker, ['produce', topic], 'now\n')
  const page = await open(context, `http://${broker}`)
  await page.goto(`/console/topics/${topic}/records`)
  const shown = await page.locator('time:has(small)').first().textContent() ?? ''
  const [, local, utc] = shown.match(/^\d{4}-\d\d-\d\d (\d\d):[\d:.]+ \+09:00 \((?:[\d-]+ )?(\d\d):\d\d:\d\d UTC\)$/) ?? []
  assert.equal(Number(local), (Number(utc) + 9) % 24, shown)
  await page.goto(`/console/topics/${topic}/records?from=time&at=${encodeURIComponent(shown)}`)
  assert.equal(await page.getByRole('alert').count(), 0)
  await page.getByText('now', { exact: true }).first().waitFor()
})

for (const javaScriptEnabled of [true, false]) {
  test(`a form keeps its input after an error, ${javaScriptEnabled ? 'with' : 'without'} scripts`, async (context) => {
    const broker = await bootstrap()
    const topic = unique('kept')
    const page = await open(context, `http://${broker}`, { javaScriptEnabled })
    await page.goto('/console/topics')
    await page.getByText('New topic').click()
    await page.locator('[name=name]').fill(`${topic} <b>`)
    await page.locator('[name=partitions]').fill('3')
    await page.locator('[name=name]').evaluate((input) => input.removeAttribute('pattern'))
    await page.locator('[name=name]').press('Enter')
    await page.locator(javaScriptEnabled ? 'form [role=alert]' : '#failure').getByText('<b>').first().waitFor()
    assert.equal(await page.locator('[name=name]').inputValue(), `${topic} <b>`)
    await page.locator('[name=name]').fill(topic)
    await page.locator('[name=name]').press('Enter')
    await page.waitForURL(`**/console/topics/${topic}`)
    assert.equal(chronik(broker, ['topic', 'describe', topic]).match(/^\d/gm)?.length, 3)
  })
}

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
  const paths = ['', '/schemas', `/schemas/${topic}-value`, `/new-schema?subject=${topic}-value`, '/topics', `/topics/${topic}`, `/topics/${topic}/records`, `/topics/${topic}/produce`, '/traffic', '/transactions', '/access', '/moves?plan=rebalance', '/groups', `/groups/${topic}`, `/groups/${topic}?to=latest`, '/nodes', '/sign-in', '/none']
  const page = await open(context, `http://${broker}`)
  for (const one of paths) {
    await page.goto(`/console${one}`)
    await checkPage(page)
  }
  await page.goto('/console')
  await page.keyboard.press('Tab')
  assert.equal(await page.evaluate(() => document.activeElement?.textContent), 'Skip to content')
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
