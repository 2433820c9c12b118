'use strict'
// Authentication with SASL or a client certificate.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const { test } = require('node:test')
const { Kafka, logLevel } = require('kafkajs')
const { unique } = require('../chronik.js')

const { SECURED_BOOTSTRAP, SECURED_FOLDER } = process.env
const options = { skip: !SECURED_BOOTSTRAP && 'run by run.sh, without BOOTSTRAP: it starts the broker that this needs' }
const read = (name) => fs.readFileSync(`${SECURED_FOLDER}/${name}`)

/** Connects with TLS; authenticates with `sasl` if given, and otherwise with the client certificate. */
function kafka(sasl) {
  const ssl = sasl ? { ca: [read('ca.pem')] } : { ca: [read('ca.pem')], cert: read('client.pem'), key: read('client.key') }
  return new Kafka({ brokers: [SECURED_BOOTSTRAP], ssl, sasl, logLevel: logLevel.NOTHING, retry: { retries: 1 } })
}

const alice = (mechanism, password = 'alice-secret') => ({ mechanism, username: 'alice', password })

for (const mechanism of ['scram-sha-256', 'scram-sha-512', 'plain', 'certificate']) {
  test(`records pass after authentication: ${mechanism}`, options, async () => {
    const client = kafka(mechanism === 'certificate' ? undefined : alice(mechanism))
    const topic = `alice-${unique(mechanism)}`
    const admin = client.admin()
    await admin.connect()
    await admin.createTopics({ topics: [{ topic }], waitForLeaders: true })
    const producer = client.producer()
    await producer.connect()
    const [sent] = await producer.send({ topic, messages: [{ value: 'value' }] })
    assert.equal(sent.errorCode, 0)
    assert.deepEqual((await admin.fetchTopicOffsets(topic)).map(({ high }) => high), ['1'])
    await producer.disconnect()
    await admin.disconnect()
  })
}

test('a wrong password is refused', options, async () => {
  const admin = kafka(alice('scram-sha-512', 'wrong')).admin()
  await assert.rejects(admin.connect(), /authentication failed/i)
})
