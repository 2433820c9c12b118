// A reporter for Node's test runner: one line for each test, and what went wrong below it.

export default async function* (source) {
  for await (const event of source) {
    if (event.type !== 'test:pass' && event.type !== 'test:fail') continue
    const { name, nesting, details, skip } = event.data
    const outcome = event.type === 'test:fail' ? 'FAIL' : skip === undefined ? 'ok' : 'SKIPPED'
    const detail = outcome === 'SKIPPED' ? `- ${skip}` : `(${Math.round(details.duration_ms)} ms)`
    yield `${'  '.repeat(nesting)}${outcome} ${name} ${detail}\n`
    if (outcome === 'FAIL') {
      const error = details.error?.cause ?? details.error
      yield `${error?.stack ?? error}`.replace(/^/gm, '    ') + '\n'
    }
  }
}
