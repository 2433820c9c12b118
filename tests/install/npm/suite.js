// The tests of the npm package. run.sh copies this file into a project that has the package installed.
const assert = require('node:assert/strict')
const { spawn, spawnSync } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { BrokerError, binary, start } = require('chronik')
const { Kafka, logLevel } = require('kafkajs')

const { FIRST_BUILD, SECOND_BUILD, REPOSITORY } = process.env
const { until } = require(`${REPOSITORY}/tests/clients/chronik.js`)
const read = (...parts) => fs.readFileSync(path.join(...parts), 'utf8')
const directory = () => fs.mkdtempSync(path.join(__dirname, 'scratch-'))
process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1'

/** Runs a program in the project, which must succeed and exit by itself, and returns its output. */
function run(program, ...args) {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: 'utf8', timeout: 180_000 })
  assert.equal(status, 0, `${program}: ${stdout}${stderr}`)
  return stdout + stderr
}

/** An orphan stays a zombie where the first process reaps none. */
function isRunning(pid) {
  try {
    return !/\) Z /.test(read(`/proc/${pid}/stat`))
  } catch {
    return false
  }
}

/** Writes a record, and returns the number of partitions of its topic and the number of records in it. */
async function produce(broker) {
  const kafka = new Kafka({ brokers: [broker.bootstrap], logLevel: logLevel.NOTHING })
  const [producer, admin] = [kafka.producer(), kafka.admin()]
  await Promise.all([producer.connect(), admin.connect()])
  await producer.send({ topic: 'new', messages: [{ value: 'hello' }] })
  const offsets = await admin.fetchTopicOffsets('new')
  await Promise.all([producer.disconnect(), admin.disconnect()])
  return { partitions: offsets.length, records: offsets.reduce((sum, { high }) => sum + Number(high), 0) }
}

/** Saves one of the documentation's examples in the project. */
function example(name) {
  const page = read(REPOSITORY, 'docs/get-started/use-in-tests.md')
  const examples = [...page.matchAll(/`([\w.]+\.m?js)`.*:\n```js\n([\s\S]*?)```/g)]
  assert.equal(page.split('```js\n').length - 1, 2, 'run each example of the page')
  fs.writeFileSync(name, examples.find((found) => found[1] === name)[2])
  return name
}

test('the package is private, names its platform, and has its documents and no scripts', () => {
  const manifest = require('chronik/package.json')
  const { os, cpu, libc, scripts, dependencies } = manifest
  assert.deepEqual([manifest.private, os, cpu, libc], [true, ['linux'], [process.arch], ['glibc']])
  assert.deepEqual([scripts, dependencies], [undefined, undefined])
  assert.equal(read('node_modules/chronik/LICENSE'), read(REPOSITORY, 'LICENSE'))
  assert.ok(fs.existsSync('node_modules/chronik/docs/guides/troubleshooting.md'))
  assert.match(read('node_modules/chronik/THIRD-PARTY-NOTICES.txt'), /tokio/)
  assert.equal(require('chronik/sbom.cdx.json').bomFormat, 'CycloneDX')
})

test('npx runs the command', () => {
  assert.equal(fs.realpathSync('node_modules/.bin/chronik'), binary)
  assert.ok(run('npx', '--offline', 'chronik', '--version').includes(run(process.env.BROKER, '--version')))
})

test('two builds give the same bytes', () => {
  const name = fs.readdirSync(FIRST_BUILD).find((file) => file.endsWith('.tgz'))
  run('cmp', path.join(FIRST_BUILD, name), path.join(SECOND_BUILD, name))
})

test('the sources pass biome and tsc, and TypeScript sees the declarations', () => {
  const sources = ['index.js', 'settings.js', 'index.d.ts']
  run('biome', 'lint', '--error-on-warnings', ...sources.map((name) => `${REPOSITORY}/deploy/npm/${name}`))
  const user = `
    import { type Broker, BrokerError, start } from 'chronik'
    export async function use(error: unknown): Promise<number | null> {
      const broker: Broker = await start({ settings: { 'num.partitions': 3, 'balancer.goals': ['disk'] } })
      // @ts-expect-error
      await start({ setings: {} })
      // @ts-expect-error
      const port: number = broker.bootstrap
      await broker.stop()
      return error instanceof BrokerError ? error.exitCode : port
    }`
  for (const name of ['user.mts', 'user.cts']) fs.writeFileSync(name, user)
  // tsc reports no errors in JavaScript under node_modules.
  for (const name of sources) fs.cpSync(`node_modules/chronik/${name}`, `sources/${name}`)
  const options = '--noEmit --strict --checkJs --skipDefaultLibCheck --lib es2022 --module node16 --types node'
  run('tsc', ...options.split(' '), 'user.mts', 'user.cts', ...sources.map((name) => `sources/${name}`))
})

test('the example for node:test writes and reads a record', () => {
  assert.match(run('node', '--test-reporter=tap', example('greetings.test.mjs')), /# pass 1\n# fail 0/)
})

test('the example passes in Jest, with fake timers and without open handles', () => {
  const config = JSON.stringify({ fakeTimers: { enableGlobally: true }, cacheDirectory: directory(), transform: {} })
  const output = run('jest', '--config', config, '--detectOpenHandles', example('registry.test.js'))
  assert.match(output, /Tests: +1 passed/)
  assert.doesNotMatch(output, /open handle/)
})

test('the example passes in Vitest', () => {
  assert.match(run('env', 'NO_COLOR=1', 'vitest', 'run', '--globals', example('registry.test.js')), /Tests +1 passed/)
})

test('stop leaves no process or file, and keeps the log', async (t) => {
  const [before, temporary] = [process.env, directory()]
  process.env = { ...before, TMPDIR: temporary }
  t.after(() => Object.assign(process, { env: before }))
  const broker = await start()
  assert.equal(fs.readdirSync(temporary).length, 1)
  await Promise.all([broker.stop(), broker.stop()])
  await broker.stop()
  assert.ok(!isRunning(broker.pid))
  assert.match(broker.log(), /shutdown complete/)
  assert.deepEqual(fs.readdirSync(temporary), [])
})

test('settings apply, and variables do not', async (t) => {
  const before = process.env
  process.env = { ...before, CHRONIK_NUM_PARTITIONS: '7', CHRONIK_CONFIG: 'missing.toml' }
  t.after(() => Object.assign(process, { env: before }))
  const settings = { num_partitions: 3n, 'balancer.goals': ['disk', 'leaders'], 'log.level': 'error' }
  const broker = await start({ settings: { ...settings, 'log.format': 'json', listen: '0.0.0.0:0' } })
  t.after(broker.stop)
  assert.match(broker.url, /^http:\/\/127\.0\.0\.1:/)
  assert.deepEqual(await produce(broker), { partitions: 3, records: 1 })
})

test('the url follows TLS', async () => {
  const certs = directory()
  run(binary, 'tls', 'dev', '--out', certs)
  const listener = { listeners: 'outer://127.0.0.1:0', 'listener.security.protocol.map': 'OUTER:SSL' }
  for (const tls of [{ 'tls.required': true }, listener]) {
    const broker = await start({ settings: { ...tls, 'tls.certificate': `${certs}/node.pem`, 'tls.key': `${certs}/node.key` } })
    assert.equal(run('curl', '-sS', '--noproxy', '*', '--cacert', `${certs}/ca.pem`, `${broker.url}/subjects`), '[]')
    await broker.stop()
  }
})

test('a restart keeps the data and the port', async () => {
  const dataDir = path.join(directory(), 'a "quoted" \\ é 🙂')
  const first = await start({ dataDir })
  await produce(first)
  await assert.rejects(start({ dataDir }), { exitCode: 12, message: /in use/ })
  await first.stop()
  assert.ok(fs.existsSync(dataDir))
  const second = await start({ dataDir, settings: { listen: first.bootstrap } })
  assert.deepEqual(await produce(first), { partitions: 1, records: 2 })
  await second.stop()
})

test('a broker starts with the declared topics', async () => {
  const applyFile = path.join(directory(), 'topics.yaml')
  fs.writeFileSync(applyFile, 'topics: [{name: new, partitions: 4}]')
  const broker = await start({ applyFile })
  assert.deepEqual(await produce(broker), { partitions: 4, records: 1 })
  await broker.stop()
  fs.writeFileSync(applyFile, 'topic: []')
  await assert.rejects(start({ applyFile }), { exitCode: 2, message: /topics.yaml:1: unknown field/ })
})

test('bad options are rejected with the reason', async () => {
  await assert.rejects(start({ settings: { 'num.partitions': 'x' } }), (error) => {
    assert.match(error.message, /num.partitions = "x" \(settings\): not a number/)
    return error instanceof BrokerError && error.exitCode === 2
  })
  for (const [options, reason] of [
    [{ settings: { 'num.partitons': 3 } }, /did you mean num.partitions/],
    [{ 'num.partitions': 3 }, /unknown option num.partitions/],
    [{ settings: new Map() }, /must be an object/],
    [{ settings: { 'num.partitions': null } }, /not null/],
    [{ settings: { 'log.retention.ms': 2 ** 60 } }, /bigint/],
    [{ settings: { 'data.dir': 'a' }, dataDir: 'b' }, /twice/],
    [{ dataDir: '' }, /directory is empty/],
    [{ settings: { 'until.stdin.closes': false } }, /cannot be changed/]
  ]) {
    await assert.rejects(start(options), reason)
  }
})

test('a timeout stops the broker', async () => {
  // The broker blocks when it opens a FIFO that has no writer.
  const fifo = path.join(directory(), 'secret')
  run('mkfifo', fifo)
  const children = () => read(`/proc/self/task/${process.pid}/children`)
  const before = children()
  const options = { settings: { 'cluster.secret.file': fifo }, timeout: 100 }
  await assert.rejects(start(options), { exitCode: null, message: /not ready within 100 ms/ })
  assert.equal(children(), before)
})

test('the broker writes to no pipe that could fill up', async (t) => {
  const broker = await start()
  t.after(broker.stop)
  assert.equal(fs.readlinkSync(`/proc/${broker.pid}/fd/1`), '/dev/null')
  assert.ok(fs.statSync(`/proc/${broker.pid}/fd/2`).isFile())
})

test('a forgotten broker lets the process exit, and exits with it', async () => {
  const pid = Number(run('node', '-e', "require('chronik').start().then((broker) => console.log(String(broker.pid)))"))
  assert.ok(pid > 0)
  await until('the broker has exited', () => !isRunning(pid))
})

test('the broker exits after SIGKILL, although another child lives', async (t) => {
  const script = `require('chronik').start().then((broker) => {
    const child = require('node:child_process').spawn('sleep', ['600'])
    console.log(JSON.stringify([broker.pid, child.pid]))
  })`
  const temporary = directory()
  const parent = spawn('node', ['-e', script], { env: { ...process.env, TMPDIR: temporary } })
  const [broker, child] = JSON.parse(await once(parent.stdout, 'data'))
  t.after(() => process.kill(child))
  parent.kill('SIGKILL')
  await until('the broker has exited', () => !isRunning(broker))
  assert.ok(isRunning(child))
  assert.deepEqual(fs.readdirSync(temporary), [])
})
