// @ts-check
// Single sign-on with a real provider, on three nodes behind a round-robin load balancer.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { createHash } = require('node:crypto')
const { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } = require('node:fs')
const http = require('node:http')
const os = require('node:os')
const path = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { CLIENT_SECRET, newKey, startProvider } = require('./provider.js')
const { checkPage, freePort, open, test, threeNodes } = require('./support.js')

/** @typedef {import('playwright-core').Page} Page */
/** @typedef {import('node:test').TestContext} TestContext */

const PASSWORD = 'the local password'

/**
 * Runs the CLI without blocking this process, which serves the provider.
 * @param {string[]} args
 * @param {{ home?: string, input?: string, onUrl?: (url: string) => void }} [options]
 * @returns {Promise<{ isOk: boolean, out: string, err: string }>}
 */
function run(args, { home, input = '', onUrl } = {}) {
  return new Promise((resolve) => {
    const env = { ...process.env, XDG_CONFIG_HOME: home }
    const child = execFile(String(process.env.BROKER), args, { env }, (error, out, err) => resolve({ isOk: !error, out, err }))
    child.stderr?.on('data', (text) => { for (const [, url] of String(text).matchAll(/open (\S+)/g)) onUrl?.(String(url)) })
    child.stdin?.end(input)
  })
}

/** Retries until a node has the metadata that another has committed. @param {() => Promise<boolean>} holds */
async function eventually(holds) {
  for (const began = Date.now(); !await holds(); await sleep(100)) assert.ok(Date.now() - began < 60_000, `timed out: ${holds}`)
}

async function start() {
  const home = mkdtempSync(path.join(os.tmpdir(), 'chronik-sso-'))
  process.on('exit', () => rmSync(home, { recursive: true, force: true }))
  const [password, secret, config] = [path.join(home, 'password'), path.join(home, 'secret'), path.join(home, 'chronik.toml')]
  const port = await freePort()
  const origin = `http://127.0.0.1:${port}`
  const provider = await startProvider(origin)
  writeFileSync(password, PASSWORD)
  writeFileSync(secret, 'the cluster secret of the single sign-on tests')
  writeFileSync(config, Object.entries({
    security: 'required',
    'admin.password.file': password,
    'cluster.secret.file': secret,
    'audit.topic': 'audit',
    'sasl.enabled.mechanisms': 'SCRAM-SHA-512,OAUTHBEARER',
    'sso.issuer.url': provider.issuer,
    'sso.client.id': 'console',
    'sso.client.secret': CLIENT_SECRET,
    'sso.cli.client.id': 'cli',
    'sso.console.url': origin
  }).map(([name, value]) => `"${name}" = ${JSON.stringify(value)}\n`).join(''))
  const credentials = ['--user', 'admin', '--user-password-file', password]
  const { broker, nodes } = await threeNodes(['--config', config], credentials)
  let turn = 0
  const balancer = http.createServer((request, response) => {
    const { method, headers, url } = request
    const forwarded = http.request(`http://${nodes[turn++ % 3]}${url}`, { method, headers, agent: false }, (upstream) => {
      // As nginx does by default.
      if (upstream.rawHeaders.join(': ').length > 4_096) return void response.writeHead(502).end()
      upstream.pipe(response.writeHead(Number(upstream.statusCode), upstream.headers))
    })
    request.pipe(forwarded.on('error', () => response.destroy()))
    response.on('close', () => forwarded.destroy())
  })
  balancer.on('connection', (socket) => socket.unref()).listen(port, '127.0.0.1').unref()
  const admin = async (/** @type {string[]} */ ...args) => {
    const { isOk, out, err } = await run([...args, '-b', broker, ...credentials])
    assert.ok(isOk, err)
    return out
  }
  provider.groups = { admin: [], alice: ['shop'], carol: ['shop', 'interns'] }
  for (const topic of ['shop-orders', 'shop-salaries', 'secrets']) await admin('topic', 'create', topic, '--partitions', '3')
  await admin('acl', 'allow', 'Group:shop', 'all', '--topic', 'shop-*')
  await admin('acl', 'deny', 'Group:interns', 'all', '--topic', 'shop-salaries')
  /** Returns what each node responds to a browser's session, or to its stolen cookie. @param {string} cookie */
  const identities = (cookie) => Promise.all(nodes.map((node) => new Promise((resolve) => {
    http.get(`http://${node}/v1/identity`, { headers: { cookie, host: `127.0.0.1:${port}` }, agent: false }, async (response) => {
      resolve(JSON.parse((await response.toArray()).join('')).principal ?? response.statusCode)
    })
  })))
  /** Reads a topic through the load balancer. @param {string} token @param {string} topic */
  const read = async (token, topic) => {
    const response = await fetch(`${origin}/v1/topics/${topic}/partitions/0/records`, { headers: { authorization: `Bearer ${token}` } })
    return { status: response.status, text: await response.text() }
  }
  return { admin, broker, home, identities, origin, provider, read }
}

/** @type {ReturnType<typeof start> | undefined} */
let shared

/** @param {TestContext} context */
async function setUp(context) {
  shared ??= start()
  const cluster = await shared
  context.after(() => Object.assign(cluster.provider, { tamper: undefined, script: undefined, isDown: false, idTokenSeconds: 3_600 }))
  return { ...cluster, page: await open(context, cluster.origin, {}, cluster.provider.issuer) }
}

/** @param {Page} page @param {string} name */
async function authenticate(page, name) {
  await page.getByLabel('Name').fill(name)
  await page.getByRole('button', { name: 'Authenticate' }).click()
}

/** @param {Page} page @param {string} name @param {string} [address] */
async function signIn(page, name, address = '/console/topics') {
  await page.goto(address)
  await page.getByRole('link', { name: 'Sign in with single sign-on' }).click()
  await authenticate(page, name)
}

/**
 * Runs `chronik login`, and approves it in the browser.
 * @param {Page} page @param {string} name @param {string[]} flags @param {string} home
 */
async function logIn(page, name, flags, home) {
  /** @type {(url: string) => void} */
  let onUrl = () => {}
  const url = new Promise((resolve) => { onUrl = resolve })
  const login = run(['login', ...flags], { home, onUrl })
  const first = await Promise.race([url, login])
  await page.goto(first.err === undefined ? first : assert.fail(first.err))
  await page.getByRole('button', { name: 'Confirm' }).click()
  await authenticate(page, name)
  return login
}

/** @param {Page} page */
const cookiesOf = async (page) => (await page.context().cookies()).map(({ name, value }) => `${name}=${value}`).join('; ')

/** @param {Page} page */
async function signedInAs(page) {
  const name = page.locator('.user span')
  await name.waitFor().catch(async () => assert.fail(`not authenticated at ${page.url()}: ${await page.locator('body').innerText()}`))
  return name.innerText()
}

test('single sign-on works on every node, and logout ends it everywhere', async (context) => {
  const { page, origin, identities } = await setUp(context)
  await page.goto('/console/topics?q=shop')
  await checkPage(page)
  await signIn(page, 'alice', '/console/topics?q=shop')
  assert.equal(await signedInAs(page), 'sso/alice')
  assert.equal(page.url(), `${origin}/console/topics?q=shop`)
  const cookie = await cookiesOf(page)
  assert.doesNotMatch(cookie, /chronik-sso/)
  assert.deepEqual(await identities(cookie), Array(3).fill('User:sso/alice'))

  await page.getByRole('button', { name: 'Sign out' }).click()
  await page.getByRole('button', { name: 'End session' }).click()
  await page.waitForURL(`${origin}/console/sign-in`)
  assert.deepEqual(await identities(cookie), [401, 401, 401])
  await signIn(page, 'carol')
  assert.equal(await signedInAs(page), 'sso/carol', 'the provider asked again')
})

test('the logout of single sign-on passes a proxy with a large ID token', async (context) => {
  const { page, origin, provider } = await setUp(context)
  provider.groups.gina = Array.from({ length: 60 }, () => crypto.randomUUID())
  await signIn(page, 'gina')
  await page.getByRole('button', { name: 'Sign out' }).click()
  await page.waitForURL(/id_token_hint=/)
  await page.getByRole('button', { name: 'End session' }).click()
  await page.waitForURL(`${origin}/console/sign-in`)
})

test('the groups of single sign-on hold for forwarded requests, and the audit log names the person', async (context) => {
  const { page, admin } = await setUp(context)
  await signIn(page, 'carol')
  await page.getByRole('link', { name: 'shop-orders', exact: true }).waitFor()
  assert.doesNotMatch(await page.locator('main').innerText(), /shop-salaries|secrets/)
  // Each node leads one partition, and receives one request for each.
  const produce = (/** @type {string} */ topic, /** @type {number} */ partition) => page.evaluate(async (url) => {
    const headers = { 'content-type': 'application/vnd.kafka.json.v2+json' }
    const response = await fetch(url, { method: 'POST', headers, body: '{"records":[{"value":1}]}' })
    return response.ok && (await response.json()).offsets[0].offset >= 0
  }, `/topics/${topic}/partitions/${partition}`)
  for (const [topic, isAllowed] of /** @type {const} */ ([['shop-orders', true], ['shop-salaries', false]])) {
    for (let at = 0; at < 9; at++) assert.equal(await produce(topic, Math.floor(at / 3)), isAllowed, `${topic} ${at}`)
  }
  await eventually(async () => (await admin('consume', 'audit')).split('\n').some((line) => /User:sso\/carol/.test(line) && /shop-salaries/.test(line)))
  const entries = (await admin('consume', 'audit')).split('\n').filter((line) => line.includes('"principal":"User:sso/carol"'))
  assert.deepEqual(new Set(entries.map((line) => JSON.parse(line).display_name)), new Set(['CAROL']))
})

test('single sign-on rejects a user who removes the scope of the groups', async (context) => {
  const { page, origin, identities, provider, read } = await setUp(context)
  const url = new URL(String((await page.request.get(`${origin}/console/sso`, { maxRedirects: 0 })).headers().location))
  url.searchParams.set('scope', 'openid')
  await page.goto(url.href)
  await authenticate(page, 'carol')
  assert.match(await page.getByRole('alert').innerText(), /sso.allow.missing.groups/)
  assert.deepEqual(await identities(await cookiesOf(page)), [401, 401, 401])
  const { status, text } = await read(provider.issue({ sub: 'carol', aud: 'cli' }), 'shop-salaries')
  assert.deepEqual([status, text.includes('sso.allow.missing.groups')], [401, true])
})

test('a Deny for a group applies to an earlier session of single sign-on with unknown groups', async (context) => {
  const { page, admin } = await setUp(context)
  const allRespond = async (/** @type {number} */ status) => {
    for (let node = 0; node < 3; node++) {
      if (await page.evaluate(async () => (await fetch('/v1/topics/shop-salaries/partitions/0/records')).status) !== status) return false
    }
    return true
  }
  await admin('acl', 'remove', '--principal', 'Group:interns')
  try {
    await admin('acl', 'allow', 'User:sso/frank', 'read', '--topic', 'shop-salaries')
    await signIn(page, 'frank')
    await signedInAs(page)
    await eventually(() => allRespond(200))
  } finally {
    await admin('acl', 'deny', 'Group:interns', 'all', '--topic', 'shop-salaries')
  }
  await eventually(() => allRespond(403))
})

test('the admin of single sign-on is not the local admin', async (context) => {
  const { page } = await setUp(context)
  await signIn(page, 'admin')
  assert.equal(await signedInAs(page), 'sso/admin')
  assert.equal((await page.goto('/console/nodes'))?.status(), 403)
})

test('single sign-on rejects a token that is not for this login', async (context) => {
  const { page, provider, identities } = await setUp(context)
  // Generating it blocks this process, which must not happen while a node waits for the provider.
  const foreignKey = newKey().key
  /** @type {[RegExp, (token: import('./provider.js').IdToken) => unknown][]} */
  const faults = [
    [/lacks this login's nonce/, ({ claims }) => { claims.nonce = 'other' }],
    [/lacks this login's nonce/, ({ claims }) => { claims.nonce = undefined }],
    [/token's issuer is/, ({ claims }) => { claims.iss = 'http://localhost:1' }],
    [/token's audience is/, ({ claims }) => { claims.aud = 'cli' }],
    [/sso.trusted.audiences/, ({ claims }) => { claims.aud = ['console', 'wiki'] }],
    [/issued to the client "wiki"/, ({ claims }) => { claims.azp = 'wiki' }],
    [/token expired/, ({ claims }) => { claims.exp = 1 }],
    [/algorithm "none" is not supported/, ({ header }) => { header.alg = 'none' }],
    [/algorithm "HS256" is not supported/, ({ header }) => { header.alg = 'HS256' }],
    [/signature is invalid/, (token) => { token.key = foreignKey }],
    [/omitted the token's groups/, ({ claims }) => Object.assign(claims, { groups: undefined, _claim_names: { groups: 'src1' } })]
  ]
  provider.tamper = ({ claims }) => { claims.exp = 1 }
  await signIn(page, 'alice')
  await page.getByRole('alert').waitFor()
  await checkPage(page)
  for (const [cause, tamper] of faults) {
    provider.tamper = tamper
    await page.goto('/console/sso')
    assert.match(await page.getByRole('alert').innerText(), cause)
    assert.deepEqual(await identities(await cookiesOf(page)), [401, 401, 401], String(cause))
  }
  provider.tamper = ({ claims }) => Object.assign(claims, { aud: ['console', 'project'], azp: 'console' })
  await page.goto('/console/sso')
  assert.equal(await signedInAs(page), 'sso/alice', 'a second audience is valid if the token names its client')
})

test('single sign-on rejects the access token of another application', async (context) => {
  const { provider, read } = await setUp(context)
  const own = { sub: 'carol', groups: ['shop'], aud: 'cli', azp: 'cli', typ: 'ID' }
  assert.equal((await read(provider.issue(own), 'shop-salaries')).status, 200)
  for (const other of [{ aud: ['cli', 'account'], azp: 'wiki' }, { typ: 'Bearer' }]) {
    assert.equal((await read(provider.issue({ ...own, ...other }), 'shop-salaries')).status, 401, JSON.stringify(other))
  }
})

test('single sign-on rejects a wrong state, a used code and a foreign redirect target', async (context) => {
  const { page, origin } = await setUp(context)
  await page.goto('/console/sso/callback?code=a&state=b')
  assert.match(await page.getByRole('alert').innerText(), /no login in progress/)
  await page.goto('/console/sso')
  await page.goto('/console/sso/callback?state=b&error=Call+this+number')
  assert.match(await page.getByRole('alert').innerText(), /wrong state/)

  await page.goto(`/console/sso?next=${encodeURIComponent('//127.0.0.1:1/console')}`)
  const pending = await page.context().cookies(origin)
  const callback = page.waitForRequest(/\/console\/sso\/callback/)
  await authenticate(page, 'alice')
  await page.waitForURL(`${origin}/console`)
  await page.context().addCookies(pending)
  await page.goto((await callback).url())
  assert.match(await page.getByRole('alert').innerText(), /invalid_grant/)
})

test('single sign-on follows a rotation of the key', async (context) => {
  const { page, provider, read } = await setUp(context)
  await signIn(page, 'alice')
  await signedInAs(page)
  provider.rotateKey()
  assert.equal((await read(provider.issue({ sub: 'alice', groups: ['shop'], aud: 'cli' }), 'shop-orders')).status, 200)
  provider.rotateKey()
  for (let node = 0; node < 3; node++) {
    await page.context().clearCookies({ name: /^chronik/ })
    await page.goto('/console/sso')
    assert.equal(await signedInAs(page), 'sso/alice')
  }
})

test('chronik login uses the device flow of single sign-on, renews its token, and logs out', async (context) => {
  const { page, provider, broker, home, admin } = await setUp(context)
  provider.idTokenSeconds = 20
  provider.groups.dave = ['shop']
  await admin('user', 'group', 'add', 'auditors', 'sso/dave')
  const { out, err } = await logIn(page, 'dave', ['-b', broker], home)
  assert.equal(out, 'logged in as User:sso/dave (profile default)\n  groups in the token: shop\n  local groups: auditors\n', err)
  const file = path.join(home, 'chronik/profiles/default.properties')
  assert.equal(statSync(file).mode & 0o777, 0o600)
  assert.doesNotMatch((await run(['profile', 'describe', 'default'], { home })).out, /eyJ/)
  const produce = (/** @type {string} */ topic) => run(['produce', topic], { home, input: 'x\n' })
  assert.deepEqual([(await produce('shop-salaries')).isOk, (await produce('secrets')).isOk], [true, false])

  // Simultaneous commands renew once, and get the new groups.
  provider.idTokenSeconds = 3_600
  provider.groups.dave = ['shop', 'interns']
  provider.grants = []
  const expire = (/** @type {string} */ text) => writeFileSync(file, text.replace(/(\.at\.ms=)\d+/g, '$10'))
  expire(readFileSync(file, 'utf8'))
  const results = await Promise.all(['shop-orders', 'shop-salaries', 'shop-orders'].map(produce))
  assert.deepEqual([results.map(({ isOk }) => isOk), provider.grants], [[true, false, true], ['refresh_token']])

  const before = readFileSync(file, 'utf8')
  assert.deepEqual(JSON.parse((await run(['logout', '--json'], { home })).out), { profile: 'default', done: 'logged out', revoked: true })
  assert.match((await produce('shop-orders')).err, /logged out: run `chronik login --profile default`/)
  expire(before)
  assert.match((await produce('shop-orders')).err, /invalid_grant.*run `chronik login/)
})

test('chronik login works with the restrictions of other providers of single sign-on', async (context) => {
  const { provider, broker, home } = await setUp(context)
  let [device, generation, hasIdToken] = [new URLSearchParams(), 0, true]
  const rejection = (/** @type {string} */ error, error_description = '') => ({ error, error_description })
  let denial = rejection('not_allowed', 'Offline tokens are not allowed')
  provider.script = (form) => {
    if (form.get('client_secret') !== PASSWORD) return rejection('invalid_client')
    if (!form.has('grant_type')) {
      device = form
      if (form.get('code_challenge_method') !== 'S256') return rejection('invalid_request')
      return { device_code: 'd', user_code: 'u', verification_uri: provider.issuer, expires_in: 60 }
    }
    const isRenewal = form.has('refresh_token')
    const challenge = createHash('sha256').update(form.get('code_verifier') ?? '').digest('base64url')
    const isValid = isRenewal ? form.get('refresh_token') === `r${generation}` : challenge === device.get('code_challenge')
    if (!isValid) return rejection('invalid_grant')
    const scope = (isRenewal ? form : device).get('scope') ?? ''
    if (scope.includes('offline_access')) return denial
    const id_token = provider.issue({ sub: 'carol', aud: 'cli', groups: scope.includes('profile') ? ['shop', 'interns'] : ['shop'] })
    return { access_token: 'a', token_type: 'Bearer', refresh_token: `r${++generation}`, ...hasIdToken && { id_token } }
  }
  const chronik = (/** @type {string[]} */ ...args) => run([...args, '--profile', 'strict'], { home, input: 'x\n' })
  assert.match((await chronik('login', '-b', broker)).err, /pass --client-secret-file/)
  const { out, err } = await chronik('login', '-b', broker, '--client-secret-file', path.join(home, 'password'))
  assert.match(err + out, /sso.cli.offline.access.*logged in as User:sso\/carol/s)
  denial = rejection('invalid_scope')
  assert.match((await chronik('login', '-b', broker)).out, /logged in/)
  assert.ok(!(await run(['profile', 'describe', 'strict'], { home })).out.includes(PASSWORD))

  const file = path.join(home, 'chronik/profiles/strict.properties')
  for (hasIdToken of [false, true]) {
    writeFileSync(file, readFileSync(file, 'utf8').replace(/(renew\.at\.ms=)\d+/, '$10'))
    assert.deepEqual([(await chronik('produce', 'shop-orders')).isOk, (await chronik('produce', 'shop-salaries')).isOk], [true, false])
  }
  assert.equal(generation, 4, 'each renewal used the rotated refresh token')
})

test('chronik login explains an ID token of single sign-on that the nodes cannot use', async (context) => {
  const { page, provider, broker, home } = await setUp(context)
  const many = Array.from({ length: 1_600 }, () => crypto.randomUUID())
  for (const [claims, cause] of /** @type {const} */ ([[{}, /sso.allow.missing.groups/], [{ hasgroups: true }, /omitted the token's groups/], [{ groups: many }, /too long for an HTTP header/]])) {
    provider.tamper = (token) => Object.assign(token.claims, claims)
    await page.context().clearCookies()
    assert.match((await logIn(page, 'erin', ['-b', broker, '--profile', 'other'], home)).err, cause)
  }
})

test('without the provider of single sign-on, the local admin signs in behind the load balancer', async (context) => {
  const { page, provider, identities } = await setUp(context)
  await page.goto('/console/sso')
  const state = (await page.context().cookies()).find(({ name }) => name === 'chronik-sso')?.value.split('.')[0]
  provider.isDown = true
  await page.goto(`/console/sso/callback?code=a&state=${state}`)
  assert.match(await page.getByRole('alert').innerText(), /cannot use the identity provider/)
  await page.getByLabel('User').fill('admin')
  await page.getByLabel('Password').fill(PASSWORD)
  await page.getByRole('button', { name: 'Sign in' }).click()
  assert.equal(await signedInAs(page), 'admin')
  assert.deepEqual(await identities(await cookiesOf(page)), Array(3).fill('User:admin'))
})
