// Turns the caller's settings into the broker's configuration file.
// A file accepts what flags do not, such as passwords, and unlike the environment it rejects unknown names.

/**
 * Returns the settings as text, with dotted names and the defaults for tests.
 * @param {import('./index').Settings} settings
 * @param {string | undefined} dataDir
 * @param {string | undefined} applyFile
 * @returns {Map<string, string>}
 */
function resolve(settings, dataDir, applyFile) {
  if (Object.prototype.toString.call(settings) !== '[object Object]') {
    throw new TypeError("settings must be an object such as { 'num.partitions': 3 }")
  }
  const given = Object.entries(settings)
  if (dataDir !== undefined) given.push(['data.dir', dataDir])
  if (applyFile !== undefined) given.push(['apply.file', applyFile])
  /** @type {Map<string, string>} */
  const resolved = new Map()
  for (const [spelling, value] of given) {
    // A dotted name is kept, because a listener's name within it may contain underscores.
    const name = spelling.includes('.') ? spelling : spelling.replace(/[-_]/g, '.')
    if (resolved.has(name)) throw new TypeError(`the setting ${name} is given twice: remove one`)
    resolved.set(name, text(name, value))
  }

  if ((resolved.get('until.stdin.closes') ?? 'true') !== 'true') {
    throw new TypeError('until.stdin.closes makes the broker exit with this process, and cannot be changed: remove it')
  }
  resolved.set('until.stdin.closes', 'true')
  if (resolved.get('data.dir') === '') {
    throw new TypeError('the data directory is empty: name one, or omit it to use a temporary directory')
  }
  if (!resolved.has('ephemeral') && !resolved.has('data.dir')) resolved.set('ephemeral', 'true')
  if (!resolved.has('listen') && !resolved.has('listeners')) resolved.set('listen', '127.0.0.1:0')
  const level = resolved.get('log.level')
  if (level !== undefined && !/(^|,)(info|debug|trace)(,|$)/i.test(level)) {
    // start() waits for a line that the node logs at this level.
    resolved.set('log.level', `${level},chronik_node=info`)
  }
  return resolved
}

/**
 * Returns whether the first listener requires TLS.
 * @param {Map<string, string>} settings
 * @returns {boolean}
 */
function usesTls(settings) {
  const upper = (/** @type {string} */ name) => (settings.get(name) ?? '').toUpperCase().replace(/\s/g, '')
  const [listener] = upper('listeners').split('://')
  const protocols = upper('listener.security.protocol.map').split(',')
  const protocol = protocols.find((pair) => pair.startsWith(`${listener}:`))?.split(':')[1] ?? listener
  return protocol === 'SSL' || protocol === 'SASL_SSL' || upper('tls.required') === 'TRUE'
}

/**
 * Returns the contents of the configuration file.
 * @param {Map<string, string>} settings
 * @returns {string}
 */
function toToml(settings) {
  // A JSON string is a TOML string, except that TOML also escapes DEL.
  const quoted = (/** @type {string} */ value) => JSON.stringify(value).replaceAll('\x7f', '\\u007f')
  return Array.from(settings, ([name, value]) => `${quoted(name)} = ${quoted(value)}\n`).join('')
}

/**
 * @param {string} name
 * @param {unknown} value
 * @returns {string}
 */
function text(name, value) {
  if (Array.isArray(value)) return value.map((item) => text(name, item)).join(',')
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) {
    throw new TypeError(`the setting ${name} is too large for a number to be exact: pass a bigint or a string`)
  }
  if (['string', 'number', 'bigint', 'boolean'].includes(typeof value)) return String(value)
  const found = value === null ? 'null' : typeof value
  throw new TypeError(`the setting ${name} must be a string, number, boolean or array, not ${found}`)
}

module.exports = { resolve, usesTls, toToml }
