// @ts-check
'use strict'
// @confluentinc/schemaregistry with the registry in Chronik: values of each type of schema, and the rules of data contracts.

const assert = require('node:assert/strict')
const { randomBytes } = require('node:crypto')
const { create, createFileRegistry } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema, file_google_protobuf_timestamp: timestamp } = require('@bufbuild/protobuf/wkt')
const registry = require('@confluentinc/schemaregistry')

const { SerdeType, RuleMode, SerializationError } = registry

/**
 * @typedef {import('@confluentinc/schemaregistry').Serializer} Serializer
 * @typedef {import('@confluentinc/schemaregistry').Deserializer} Deserializer
 * @typedef {import('@confluentinc/schemaregistry').SchemaInfo} SchemaInfo
 * @typedef {import('@confluentinc/schemaregistry').Rule} Rule
 * @typedef {import('@bufbuild/protobuf').DescMessage} DescMessage
 */

registry.CelExecutor.register()
registry.CelFieldExecutor.register()
registry.JsonataExecutor.register()

/**
 * A client with an empty schema cache.
 * @param {{ address: string }} client
 */
const connect = (client) => new registry.SchemaRegistryClient({ baseURLs: [`http://${client.address}`] })

/**
 * Writes a value to the test's topic, and reads it from there.
 * @param {*} client
 * @param {*} value
 * @param {Serializer} serializer
 * @param {Deserializer} deserializer
 */
async function through(client, value, serializer, deserializer) {
  const topic = await client.create()
  /** @type {Record<string, Buffer>} */
  const headers = {}
  await client.produce(topic, [{ value: await serializer.serialize(topic, value, headers), headers }])
  const [message] = await client.read(topic, 1)
  return plain(await deserializer.deserialize(topic, message.value, message.headers))
}

/** Strips the classes that decoders create for their records. */
const plain = (/** @type {object} */ value) => JSON.parse(JSON.stringify(value))

/** @returns {SchemaInfo} */
const avro = (/** @type {object[]} */ fields, more = {}) => ({
  schemaType: 'AVRO',
  schema: JSON.stringify({ type: 'record', name: 'Order', namespace: 'shop', fields }),
  ...more
})

/**
 * The messages `Order` and `Order.Line`, whose file has a type from another one, as protoc would describe them.
 * @returns {DescMessage[]}
 */
function orderTypes() {
  const name = `shop${randomBytes(4).toString('hex')}`
  const [STRING, INT64, MESSAGE, OPTIONAL, REPEATED] = [9, 3, 11, 1, 3]
  const money = {
    name: `${name}/money.proto`,
    package: name,
    syntax: 'proto3',
    messageType: [{ name: 'Money', field: [{ name: 'cents', jsonName: 'cents', number: 1, type: INT64, label: OPTIONAL }] }]
  }
  const message = (/** @type {string} */ field, /** @type {number} */ number, /** @type {string} */ type, label = OPTIONAL) => ({
    ...{ name: field, jsonName: field, number, type: MESSAGE, label, typeName: `.${type}` }
  })
  const order = {
    name: `${name}/order.proto`,
    package: name,
    syntax: 'proto3',
    dependency: [money.name, 'google/protobuf/timestamp.proto'],
    messageType: [
      {
        name: 'Order',
        field: [
          { name: 'id', jsonName: 'id', number: 1, type: STRING, label: OPTIONAL },
          message('lines', 2, `${name}.Order.Line`, REPEATED),
          message('at', 3, 'google.protobuf.Timestamp')
        ],
        nestedType: [{ name: 'Note' }, { name: 'Line', field: [message('price', 1, `${name}.Money`)] }]
      }
    ]
  }
  const types = createFileRegistry(create(FileDescriptorSetSchema, { file: [timestamp.proto, money, order] }))
  return ['Order', 'Order.Line'].map((type) => types.getMessage(`${name}.${type}`) ?? assert.fail(`no ${type}`))
}

/** @param {(name: string, body: (client: *) => Promise<void>) => void} withClient */
module.exports = function (withClient) {
  withClient('registry: a schema made from the value', async (client) => {
    const value = { id: 'a', count: 2, tags: ['x'] }
    for (const type of ['Avro', 'Json']) {
      const [Serializer, Deserializer] = [registry[`${type}Serializer`], registry[`${type}Deserializer`]]
      const serializer = new Serializer(connect(client), SerdeType.VALUE, { autoRegisterSchemas: true })
      const topic = `${client.name}-${type}`
      const bytes = await serializer.serialize(topic, value)
      const found = await new Deserializer(connect(client), SerdeType.VALUE, {}).deserialize(topic, bytes)
      assert.deepEqual(plain(found), value)
    }
  })

  withClient('registry: avro that refers to another schema', async (client) => {
    const schemas = connect(client)
    const money = { schema: '{"type": "record", "name": "shop.Money", "fields": [{"name": "cents", "type": "long"}]}' }
    await schemas.register(`${client.name}-money`, money)
    const references = [{ name: 'shop.Money', subject: `${client.name}-money`, version: 1 }]
    const fields = [{ name: 'id', type: 'string' }, { name: 'price', type: 'shop.Money' }]
    await schemas.register(`${client.name}-value`, avro(fields, { references }))
    const serializer = new registry.AvroSerializer(schemas, SerdeType.VALUE, { useLatestVersion: true })
    const deserializer = new registry.AvroDeserializer(connect(client), SerdeType.VALUE, {})
    const value = { id: 'a', price: { cents: 250 } }
    assert.deepEqual(await through(client, value, serializer, deserializer), value)
  })

  withClient('registry: json that refers to another schema', async (client) => {
    const schemas = connect(client)
    const money = { schemaType: 'JSON', schema: '{"type": "object", "properties": {"cents": {"type": "integer"}}}' }
    await schemas.register(`${client.name}-money`, money)
    const references = [{ name: 'money.json', subject: `${client.name}-money`, version: 1 }]
    const schema = JSON.stringify({ type: 'object', properties: { price: { $ref: 'money.json' } }, required: ['price'] })
    await schemas.register(`${client.name}-value`, { schemaType: 'JSON', schema, references })
    const settings = { useLatestVersion: true, validate: true }
    const serializer = new registry.JsonSerializer(schemas, SerdeType.VALUE, settings)
    const deserializer = new registry.JsonDeserializer(connect(client), SerdeType.VALUE, { validate: true })
    const value = { price: { cents: 250 } }
    assert.deepEqual(await through(client, value, serializer, deserializer), value)
    await assert.rejects(serializer.serialize(client.name, { price: { cents: 'many' } }), SerializationError)
  })

  const places = { value: registry.PrefixSchemaIdSerializer, headers: registry.HeaderSchemaIdSerializer }
  for (const [place, schemaIdSerializer] of Object.entries(places)) {
    withClient(`registry: protobuf with an import, its schema named in the ${place}`, async (client) => {
      const [Order, Line] = orderTypes()
      const settings = { autoRegisterSchemas: true, schemaIdSerializer }
      const serializer = new registry.ProtobufSerializer(connect(client), SerdeType.VALUE, settings)
      serializer.registry.add(Order)
      serializer.registry.add(Line)
      const order = create(Order, { id: 'a', lines: [{ price: { cents: 250n } }], at: { seconds: 1n } })
      const topic = await client.create()
      /** @type {Record<string, Buffer>} */
      const headers = {}
      const value = await serializer.serialize(topic, order, headers)
      assert.equal(Object.keys(headers).length, place === 'headers' ? 1 : 0)
      await client.produce(topic, [{ value, headers }])
      const [message] = await client.read(topic, 1)
      const deserializer = new registry.ProtobufDeserializer(connect(client), SerdeType.VALUE, {})
      assert.deepEqual(await deserializer.deserialize(topic, message.value, message.headers), order)
      const line = create(Line, { price: { cents: 7n } })
      const bytes = await serializer.serialize(topic, line, headers)
      assert.deepEqual(await deserializer.deserialize(topic, bytes, headers), line)
      const { references } = await connect(client).getLatestSchemaMetadata(`${topic}-value`)
      const money = `${Order.typeName.split('.')[0]}/money.proto`
      assert.deepEqual(references, [{ name: money, subject: money, version: 1 }])
    })
  }

  withClient('registry: rules keep wrong values out, and change others', async (client) => {
    /** @type {Rule[]} */
    const domainRules = [
      { name: 'named', kind: 'CONDITION', mode: RuleMode.WRITE, type: 'CEL', expr: "message.id != ''" },
      { name: 'masked', kind: 'TRANSFORM', mode: RuleMode.READ, type: 'CEL_FIELD', tags: ['PII'], expr: "value + ' (masked)'" }
    ]
    const fields = [{ name: 'id', type: 'string' }, { name: 'buyer', type: 'string', 'confluent:tags': ['PII'] }]
    const metadata = { properties: { owner: 'shop' }, tags: { '**.id': ['KEY'] }, sensitive: ['owner'] }
    const schemas = connect(client)
    await schemas.register(`${client.name}-value`, avro(fields, { metadata, ruleSet: { domainRules } }))
    const kept = await connect(client).getLatestSchemaMetadata(`${client.name}-value`)
    assert.deepEqual(kept.metadata, metadata)
    const serializer = new registry.AvroSerializer(schemas, SerdeType.VALUE, { useLatestVersion: true })
    const deserializer = new registry.AvroDeserializer(connect(client), SerdeType.VALUE, {})
    const found = await through(client, { id: 'a', buyer: 'alice' }, serializer, deserializer)
    assert.deepEqual(found, { id: 'a', buyer: 'alice (masked)' })
    await assert.rejects(serializer.serialize(client.name, { id: '', buyer: 'alice' }), SerializationError)
  })

  withClient('registry: rules lead from one version to the next and back', async (client) => {
    const subject = `${client.name}-value`
    const schemas = connect(client)
    await schemas.updateConfig(subject, { compatibilityGroup: 'major' })
    const renamed = (/** @type {string} */ from, /** @type {string} */ to) =>
      `$merge([$sift($, function($v, $k) {$k != '${from}'}), {'${to}': $.'${from}'}])`
    const migrationRules = [
      { name: 'up', kind: 'TRANSFORM', mode: RuleMode.UPGRADE, type: 'JSONATA', expr: renamed('size', 'height') },
      { name: 'down', kind: 'TRANSFORM', mode: RuleMode.DOWNGRADE, type: 'JSONATA', expr: renamed('height', 'size') }
    ]
    const version = (/** @type {string} */ major, /** @type {string} */ field, /** @type {object} */ more = {}) =>
      avro([{ name: 'id', type: 'string' }, { name: field, type: 'int' }], { metadata: { properties: { major } }, ...more })
    await schemas.register(subject, version('1', 'size'))
    await schemas.register(subject, version('2', 'height', { ruleSet: { migrationRules } }))
    const of = (/** @type {string} */ major) => ({ useLatestWithMetadata: { major } })
    const values = { 1: { id: 'a', size: 3 }, 2: { id: 'a', height: 3 } }
    for (const [written, read] of [['1', '1'], ['1', '2'], ['2', '1']]) {
      const serializer = new registry.AvroSerializer(schemas, SerdeType.VALUE, of(written))
      const bytes = await serializer.serialize(client.name, values[written])
      const deserializer = new registry.AvroDeserializer(connect(client), SerdeType.VALUE, of(read))
      assert.deepEqual(plain(await deserializer.deserialize(client.name, bytes)), values[read])
    }
  })

  withClient('registry: the calls of its client', async (client) => {
    const subject = `${client.name} value`
    const [first, second] = [avro([]), avro([{ name: 'id', type: 'string', default: '' }])]
    const schemas = connect(client)
    const id = await schemas.register(subject, first)
    assert.equal((await schemas.registerFullResponse(subject, second)).version, 2)
    assert.equal(await schemas.getId(subject, first), id)
    assert.equal(await schemas.getVersion(subject, second), 2)
    const { guid = '', schema } = await schemas.getSchemaMetadata(subject, 1)
    assert.deepEqual(JSON.parse(schema), JSON.parse(first.schema))
    assert.equal((await connect(client).getBySubjectAndId(subject, id)).schema, schema)
    assert.equal((await connect(client).getByGuid(guid)).schema, schema)
    assert.deepEqual(await schemas.getAllVersions(subject), [1, 2])
    assert.ok((await schemas.getAllSubjects()).includes(subject))

    const third = avro([{ name: 'count', type: 'int' }])
    assert.equal(await schemas.testSubjectCompatibility(subject, third), false)
    assert.equal(await schemas.testCompatibility(subject, 1, second), true)
    await assert.rejects(schemas.register(subject, third), { status: 409, errorCode: 40901 })
    await assert.rejects(schemas.getCompatibility(subject), { status: 404, errorCode: 40408 })
    assert.equal(await schemas.updateCompatibility(subject, registry.Compatibility.NONE), 'NONE')
    assert.equal(await schemas.getCompatibility(subject), 'NONE')
    assert.equal((await schemas.getConfig(subject)).compatibilityLevel, 'NONE')
    assert.equal(await schemas.getDefaultCompatibility(), 'BACKWARD')
    assert.ok(await schemas.register(subject, third))

    assert.equal(await schemas.deleteSubjectVersion(subject, 3, false), 3)
    assert.deepEqual(await schemas.deleteSubject(subject), [1, 2])
    assert.deepEqual(await schemas.deleteSubject(subject, true), [1, 2, 3])
    await assert.rejects(connect(client).getLatestSchemaMetadata(subject), { status: 404, errorCode: 40401 })
  })
}
