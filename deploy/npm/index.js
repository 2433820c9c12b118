// Starts and stops broker processes. index.d.ts documents the interface.
//
// A broker exits when its standard input closes. Only the process that started it holds that pipe, so the broker exits
// with that process, even after SIGKILL. It logs to an unlinked file, which unlike a pipe never fills up.

const { spawn } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
// Not the globals, which a test's fake timers replace.
const { clearInterval, clearTimeout, setInterval, setTimeout } = require('node:timers')
const { resolve: resolveSettings, toToml, usesTls } = require('./settings.js')

const binary = path.join(__dirname, 'bin', 'chronik')

// The broker prints its address on standard output only if it is ephemeral, but always logs it.
const READY = /serving Kafka and HTTP on ([^\s,]+:\d+),/
// These would configure the broker, export its telemetry, or notify the service manager of the test process.
const IGNORED_VARIABLES = /^(CHRONIK_|OTEL_|NOTIFY_SOCKET$)/
const STOP_TIMEOUT_MS = 30_000
const LONGEST_TIMER_MS = 2 ** 31 - 1
const LOG_TAIL_LINES = 50

class BrokerError extends Error {
  /**
   * @param {string} message
   * @param {number | null} exitCode
   */
  constructor(message, exitCode = null) {
    super(message)
    this.name = 'BrokerError'
    this.exitCode = exitCode
  }
}

class BrokerProcess {
  /** @type {string | undefined} */
  #finalLog
  #logFile
  /** @type {Promise<BrokerError>} Resolves when the process has ended, to the error if that was during startup. */
  #ended

  /** @param {string} config */
  constructor(config) {
    const configFile = unlinkedFile(config)
    this.#logFile = unlinkedFile('')
    this.child = spawn(binary, ['standalone', '--config', '/proc/self/fd/3'], {
      stdio: ['pipe', 'ignore', this.#logFile, configFile],
      env: Object.fromEntries(Object.entries(process.env).filter(([name]) => !IGNORED_VARIABLES.test(name))),
      // Ctrl-C must not reach the broker: hooks may still need it, and stop() would be its second signal.
      detached: true
    })
    fs.closeSync(configFile)
    this.#ended = new Promise((resolve) => {
      this.child.on('error', (error) => resolve(new BrokerError(`failed to run ${binary}: ${error.message}`)))
      this.child.once('exit', (code, signal) => {
        const how = signal ? `was killed by ${signal}` : `exited with code ${code}`
        resolve(new BrokerError(`chronik ${how} before it was ready:\n${this.#logTail()}`, code))
      })
    })
    this.#ended.then(() => {
      this.#finalLog = this.log()
      fs.closeSync(this.#logFile)
    })
    // The broker does not keep the event loop alive. While start() and stop() wait, their timers do.
    const stdin = /** @type {import('node:net').Socket | null} */ (this.child.stdin)
    stdin?.unref()
    this.child.unref()
  }

  /** @returns {string} */
  log() {
    if (this.#finalLog !== undefined) return this.#finalLog
    const bytes = Buffer.alloc(fs.fstatSync(this.#logFile).size)
    return bytes.toString('utf8', 0, fs.readSync(this.#logFile, bytes, 0, bytes.length, 0))
  }

  /**
   * Resolves to the broker's address.
   * @param {number} timeout
   * @returns {Promise<string>}
   */
  ready(timeout) {
    return new Promise((resolve, reject) => {
      /** @param {BrokerError} [failure] */
      const check = (failure) => {
        const address = READY.exec(this.log())?.[1]
        if (!address && !failure) return
        clearInterval(poll)
        clearTimeout(deadline)
        if (address) resolve(address.replace(/^0\.0\.0\.0:/, '127.0.0.1:').replace(/^\[::\]/, '[::1]'))
        else reject(failure)
      }
      const late = () => `chronik was not ready within ${timeout} ms; raise \`timeout\`:\n${this.#logTail()}`
      const poll = setInterval(check, 1)
      const deadline = setTimeout(() => check(new BrokerError(late())), Math.min(timeout, LONGEST_TIMER_MS))
      this.#ended.then(check)
    })
  }

  /** @returns {Promise<void>} */
  async stop() {
    let wasKilled = false
    const deadline = setTimeout(() => {
      this.child.ref()
      wasKilled = this.child.kill('SIGKILL')
    }, STOP_TIMEOUT_MS)
    // A second SIGTERM would abort the shutdown.
    if (this.child.pid !== undefined && !this.child.killed) this.child.kill('SIGTERM')
    await this.#ended
    clearTimeout(deadline)
    if (wasKilled) {
      throw new BrokerError(`chronik did not stop within ${STOP_TIMEOUT_MS} ms, and was killed:\n${this.#logTail()}`)
    }
  }

  /** @returns {string} */
  #logTail() {
    // The caller passed settings, and knows nothing of the file that carried them.
    const log = this.log().replace(/\/proc\/self\/fd\/3:\d+/g, 'settings')
    const lines = log.trimEnd().split('\n')
    const omitted = lines.length - LOG_TAIL_LINES
    if (omitted > 0) lines.splice(0, omitted, `(${omitted} earlier lines omitted)`)
    return lines.join('\n')
  }
}

/**
 * Returns the descriptor of a file that has no name, and so disappears with the last process that uses it.
 * @param {string} contents
 * @returns {number}
 */
function unlinkedFile(contents) {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'chronik-'))
  try {
    const file = fs.openSync(path.join(directory, 'file'), 'a+', 0o600)
    fs.writeFileSync(file, contents)
    return file
  } finally {
    fs.rmSync(directory, { recursive: true })
  }
}

/** @type {typeof import('./index').start} */
async function start(options) {
  const { settings = {}, dataDir, applyFile, timeout = 60_000, ...unknown } = options ?? {}
  const [name] = Object.keys(unknown)
  if (name !== undefined) {
    const usage = "start({ settings: { 'num.partitions': 3 }, dataDir, applyFile, timeout })"
    throw new TypeError(`unknown option ${name}: use ${usage}`)
  }
  if (!(timeout >= 0)) throw new TypeError(`timeout must be a number of milliseconds, not ${timeout}`)
  const resolved = resolveSettings(settings, dataDir, applyFile)
  const broker = new BrokerProcess(toToml(resolved))
  try {
    const bootstrap = await broker.ready(timeout)
    return {
      bootstrap,
      url: `${usesTls(resolved) ? 'https' : 'http'}://${bootstrap}`,
      pid: /** @type {number} */ (broker.child.pid),
      log: () => broker.log(),
      stop: () => broker.stop()
    }
  } catch (error) {
    await broker.stop()
    throw error
  }
}

module.exports = { start, binary, BrokerError }
