'use strict'
// Every parameter and option of every operation gets each plausible value that its type does not allow. None may pass for an empty one.
const assert = require('node:assert/strict')
const test = require('node:test')
const { testbed } = require('./helpers.js')
const { Table, newCase, newClient, operations } = require('./operations.js')

// Like the lazy query of an ORM, it has no enumerable property.
class Thenable {
  // oxlint-disable-next-line no-thenable
  then(resolve) {
    resolve('a')
  }
}

// Each is made from the valid argument, where a slip would start from that.
const values = {
  promise: (valid) => Promise.resolve(valid),
  thenable: () => new Thenable(),
  function: (valid) => () => valid,
  generatorFunction: () => function* () { yield 'a' },
  generator: () => (function* () { yield 'a' })(),
  iterator: () => new Set(['a']).values(),
  asyncGenerator: () => (async function* () { yield 'a' })(),
  Map: () => new Map([['ttl', 1]]),
  Set: () => new Set(['a']),
  duration: () => Temporal.Duration.from({ seconds: 5 }),
  'string[]': () => ['a'],
  'promise[]': () => [Promise.resolve('a')],
  object: () => ({ a: 1 }),
  Uint8Array: () => Buffer.from('a'),
  string: () => '1',
  number: () => 1,
  bigint: () => 1n,
  boolean: () => false,
  null: () => null,
  undefined: () => undefined,
}

// What these have is not in their properties, so they look like an object without options.
const OPAQUE = ['promise', 'thenable', 'generator', 'iterator', 'asyncGenerator', 'Map', 'Set', 'duration']

function wrongFor(type) {
  if (type === 'any') return []
  if (type === 'settings' || type === 'scripts') return OPAQUE
  const allowed = type.replace(/\(\(.*\)/, 'function | generatorFunction').replace(/Readonly<Record.*>/, 'object').replace(/'\w+'/g, 'string').split(' | ')
  return Object.keys(values).filter((kind) => !allowed.includes(kind === 'iterator' ? 'generator' : kind))
}

// Each wrong call, as its title, the parameter that is wrong, and a function that replaces it among valid arguments.
function* wrongCalls({ parameters }) {
  for (const [name, { type, fields = {} }] of Object.entries(parameters)) {
    for (const kind of wrongFor(type)) yield [`${name} = ${kind}`, name, (valid) => ({ ...valid, [name]: values[kind](valid[name]) })]
    for (const [field, fieldType] of Object.entries(fields)) {
      const withField = (value) => (valid) => ({ ...valid, [name]: { ...valid[name], [field]: value(valid[name][field]) } })
      for (const kind of wrongFor(fieldType)) yield [`${field}: ${kind}`, field, withField(values[kind])]
      if (fieldType.includes('Record<')) yield [`${field}: { column: promise }`, field, withField(() => ({ balance: Promise.resolve(1) }))]
    }
  }
}

// Calls `use` with a receiver and valid arguments, on a client of their own.
async function prepared(operation, url, use) {
  const context = newCase(newClient(url), url)
  try {
    await use(await operation.receiver(context), await operation.validArguments(context), context)
  } finally {
    for (const step of context.cleanUp) await step()
    await context.client.close()
  }
}

test('a wrong value is refused by name, before anything is sent', async (t) => {
  const bed = await testbed(t)
  const table = new Table()
  for (const operation of operations.filter(({ parameters }) => Object.keys(parameters).length > 0)) {
    await prepared(operation, bed.urls[0], async (receiver, valid, context) => {
      await bed.ask('monitor 0 start')
      for (const [title, name, change] of wrongCalls(operation)) {
        await table.check(`${operation.title}, ${title}`, async () => {
          const error = await operation.call(receiver, change(valid)).then(() => assert.fail('it was accepted'), (thrown) => thrown)
          assert.equal(error.code, 'QUORLOCK_INVALID', error.message)
          // The message may name another parameter where the options and the body can change places, or an option is missing or unknown.
          const mayName = ['options', 'body'].includes(name) ? /^\w+ = / : /^$/
          assert.ok(error.message.startsWith(name) || mayName.test(error.message), error.message)
          if (/^(options|settings|labels|items) = promise$/.test(title)) assert.match(error.message, /await it first/)
        })
      }
      await table.check(`${operation.title}, afterwards`, async () => {
        assert.equal((await bed.sent(0, context.name)).length + context.runs, 0, 'a refused call had an effect')
        await operation.call(receiver, valid)
      })
    })
  }
  table.report(t)
})

test('an empty Map and a class instance remain valid as options', async (t) => {
  const [url] = (await testbed(t)).urls
  const table = new Table()
  class Options {
    toString() {
      return 'options'
    }
  }
  for (const operation of operations.filter(({ parameters }) => parameters.options)) {
    for (const empty of [new Map(), new Options()]) {
      await table.check(`${operation.title}, ${empty}`, () =>
        prepared(operation, url, (receiver, valid) => operation.call(receiver, { ...valid, options: Object.assign(empty, valid.options) })),
      )
    }
  }
  table.report(t)
})
