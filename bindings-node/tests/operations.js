'use strict'
// The package's operations, with valid arguments. The three tables run each entry: abort_table.js, ended_handles.test.js and
// wrong_values.test.js. operations.test.js fails if a public member is neither listed nor excused here.
const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { DatabaseSync } = require('node:sqlite')
const Redis = require('ioredis')
const quorlock = require('../index.js')
const { Redlock } = require('../lib/redlock.js')
const sql = require('../lib/sql.js')
const telemetry = require('../lib/telemetry.js')
const { package_ } = require('./helpers.js')

const DAY = 86_400_000
const START = Date.now()
const declarations = ['index', 'sql', 'telemetry'].map((file) => readFileSync(join(package_, `${file}.d.ts`), 'utf8')).join('')

// The declared type of each option of an interface, so that a new option needs no entry here.
function fieldsOf(type) {
  const [, base, members] = new RegExp(`^export interface ${type}(?: extends (\\w+))? \\{(.*?)^\\}`, 'ms').exec(declarations)
  const own = [...members.matchAll(/^ {2}(\w+)(\??): (.+)$/gm)].map(([, field, optional, text]) => [field, optional ? `${text} | undefined` : text])
  return { ...(base && fieldsOf(base)), ...Object.fromEntries(own) }
}

// A parameter. `valid` is an argument, or makes one from the case. `type` lists what it accepts, in the terms of wrong_values.test.js.
const parameter = (type, valid) => ({ type, valid: typeof valid === 'function' ? valid : () => valid })
const optional = ({ type, valid }) => ({ type: `${type} | undefined`, valid })
const number = (valid) => parameter('number', valid)
const options = (types, required) => ({
  ...parameter(required ? 'options' : 'options | undefined', () => ({ ...required })),
  fields: Object.assign({}, ...types.split(' & ').map(fieldsOf)),
})

const name = parameter('string', ({ name }) => name)
const names = parameter('string[]', ({ name }) => [name, `${name}/2`])
const keys = parameter('string[]', ({ name }) => [name])
const body = parameter('function', (context) => async () => void context.runs++)
const counter = parameter('string', ({ client, name }) => client.atomic().compareAndSet(name, null, 1).then(() => name))
const integer = parameter('number | bigint', 1)
const stored = parameter('string | number | bigint | Uint8Array', 'value')
const fence = number(1)
const script = parameter('string', 'return 1')
const args = parameter('string[] | undefined', ['a'])
const lockOptions = options('LockOptions')
const tryLockOptions = options('TryLockOptions')
const withLockOptions = options('WithLockOptions')
const beginOptions = options('BeginOptions')
const jobOptions = options('JsonRunOnceOptions & BeginOptions', { keep: DAY })
jobOptions.fields.codec += ' | null | undefined' // the other overloads have none
const tickOptions = { ...options('TickOptions'), valid: () => ({ at: START }) }
const clientOptions = options('ClientOptions')
const writeOptions = options('WriteOptions')

const items = (kind, type, valid) => ({ key: name, kind: parameter('string', kind), items: parameter(type, valid), options: options('ReplaceOptions') })
// `replace` awaits the items of any iterable.
const ITERABLES = 'string[] | promise[] | Set | generator | asyncGenerator'

const db = parameter('database', database)
const lease = parameter('Lease', ({ client, name }) => client.acquire(name))
const update = options('FencedUpdate', { table: 'account', set: { balance: 1 }, where: { id: 1 }, fence: 1 })

async function database() {
  const opened = new DatabaseSync(':memory:')
  opened.exec('CREATE TABLE account (id INTEGER PRIMARY KEY, balance INTEGER, fence INTEGER)')
  await sql.createFenceTable(opened)
  return opened
}

async function inTransaction() {
  const opened = await database()
  opened.exec('BEGIN')
  return opened
}

// The drop-in converts or ignores these as redlock does, which redlock.test.js compares.
const resources = parameter('any', ({ name }) => [name])
const duration = parameter('any', DAY)
const redlockLock = parameter('any', ({ url, name }) => new Redlock([url]).acquire([name], DAY))
const settings = parameter('settings', {})

// The key is `Receiver.member`, and then a note if it has several entries. The value has the parameters, in order.
const operations = {
  'Client.constructor': { urls: parameter('string | string[]', ({ url }) => url), options: clientOptions },
  'Client.fromRedis': { client: parameter('redis', ({ url }) => new Redis(url, { lazyConnect: true })), options: clientOptions },
  'Client.acquire': { name, options: lockOptions },
  'Client.tryAcquire': { name, options: tryLockOptions },
  'Client.withLock': { name, options: withLockOptions, body },
  'Client.withLock, options last': { name, body, options: { ...withLockOptions, type: 'options | undefined | null' } },
  'Client.getOrRun': { name, options: lockOptions, read: parameter('function', () => () => null), make: body },
  'Client.acquireAll': { names, options: lockOptions },
  'Client.tryAcquireAll': { names, options: tryLockOptions },
  'Client.withLockAll': { names, options: withLockOptions, body },
  'Client.semaphore': { name, permits: number(2), options: options('SemaphoreOptions') },
  'Client.rwLock': { name },
  'Client.election': { name, options: options('ElectionOptions') },
  'Client.runOnce': { name, options: jobOptions, body },
  'Client.runOnce, options last': { name, body, options: jobOptions },
  'Client.runOnce, handle': { name, options: options('RunOnceOptions', { keep: DAY }) },
  'Client.scheduled': { name, options: options('ScheduledJobOptions') },
  'Client.jobRecord': { name },
  'Client.jobMetrics': { names: { ...names, type: 'string | string[]' } },
  'Client.ping': { timeout: optional(number(60_000)) },
  'Client.inspect': { name },
  'Client.status': { name },
  'Client.names': { prefix: parameter('string | null | undefined', '') },
  'Client.breakLock': { name },
  'Client.adopt': { exported: parameter('string', async (context) => (await lease.valid(context)).export()) },
  'Client.atomic': {},
  'Client.rateLimit': { name, options: options('RateOptions', { limit: 1, per: DAY }) },
  'Client.stats': {},
  'Client.rateLimitStats': {},
  'Client.prometheus': { labels: parameter('object | undefined', { worker: 1 }) },
  'Client.close': { options: options('CloseOptions') },
  'Client.asyncDispose': {},

  'Lease.name': {},
  'Lease.names': {},
  'Lease.fence': {},
  'Lease.held': {},
  'Lease.remaining': {},
  'Lease.lostReason': {},
  'Lease.signal': {},
  'Lease.wanted': {},
  'Lease.ensureHeld': {},
  'Lease.confirm': {},
  'Lease.extend': { ttl: optional(number(600_000)) },
  'Lease.release': {},
  'Lease.export': {},
  'Lease.downgrade': {},
  'Lease.toJSON': {},
  'Lease.asyncDispose': {},

  'Lock.name': {},
  'Lock.acquire': { options: lockOptions },
  'Lock.tryAcquire': { options: tryLockOptions },
  'Lock.withLock': { options: withLockOptions, body },
  'Semaphore.available': {},
  'Semaphore.holders': {},

  'Election.name': {},
  'Election.campaign': { options: beginOptions },
  'Election.run': { body, options: beginOptions },
  'Election.leader': {},
  'Election.watch': { options: options('WaitOptions') },

  'RunOnce.name': {},
  'RunOnce.run': { body, options: beginOptions },
  'RunOnce.attempt': { body, options: beginOptions },
  'RunOnce.result': {},
  'RunOnce.forget': {},

  'ScheduledJob.name': {},
  'ScheduledJob.run': { body, options: tickOptions },
  'ScheduledJob.attempt': { body, options: tickOptions },
  'ScheduledJob.record': {},
  'ScheduledJob.forget': {},

  'RateLimit.name': {},
  'RateLimit.plus': {
    other: parameter('RateLimit', ({ client, name }) => client.rateLimit(`${name}/2`, { limit: 100, per: DAY })),
    each: optional(number(1)),
  },
  'RateLimit.take': { n: optional(number(1)) },
  'RateLimit.acquire': { n: optional(number(1)), options: options('TakeOptions') },
  'RateLimit.giveBack': { n: optional(number(1)) },
  'RateLimit.peek': {},
  'RateLimit.reset': {},

  'Atomic.compareAndSet': {
    key: name,
    expected: { ...stored, type: `${stored.type} | null` },
    value: { ...stored, type: `${stored.type} | null` },
    options: writeOptions,
  },
  'Atomic.decrementIfAtLeast': { key: counter, n: integer, options: options('DecrementOptions') },
  'Atomic.incrementIfAtMost': { key: counter, n: integer, ceiling: integer, options: options('CounterOptions') },
  'Atomic.transfer': { from: counter, to: { ...counter, valid: (context) => counter.valid({ ...context, name: `${context.name}/2` }) }, amount: integer },
  'Atomic.transaction': { keys, body, options: options('TransactionOptions') },
  'Atomic.replace, string': items('string', `${ITERABLES} | ${stored.type}`, ['a']),
  'Atomic.replace, list': items('list', ITERABLES, ['a']),
  'Atomic.replace, set': items('set', ITERABLES, ['a']),
  'Atomic.replace, hash': items('hash', 'Map | object', { a: 1 }),
  'Atomic.replace, sorted set': items('sorted_set', 'Map | object', { a: 1 }),
  'Atomic.eval': { keys, script, args },
  'Atomic.fencedGet': { key: name, fence },
  'Atomic.fencedSet': { key: name, value: stored, fence, options: writeOptions },
  'Atomic.fencedUpdate': { keys, fence, script, args },

  'Transaction.attempt': {},
  'Transaction.get': { key: name },
  'Transaction.read': { 'command[0]': { ...stored, valid: () => 'TTL' }, 'command[1]': { ...stored, valid: name.valid } },
  'Transaction.queue': { 'command[0]': { ...stored, valid: () => 'INCR' }, 'command[1]': { ...stored, valid: name.valid } },

  'FenceGate.constructor': { capacity: number(1) },
  'FenceGate.admit': { resource: name, fence },

  'MemoryServer.constructor': { name: parameter('string', 'operations') },
  'MemoryServer.url': {},
  'MemoryServer.expire': { name },
  'MemoryServer.freeze': {},
  'MemoryServer.thaw': {},
  'MemoryServer.dropAnswers': { count: number(1) },
  'MemoryServer.clockForward': { by: number(1) },
  'MemoryServer.clockBack': { by: number(1) },
  'MemoryServer.reset': {},

  'sql.fencedUpdate': { db, options: update },
  'sql.fencedUpsert': { db, options: update },
  'sql.fencedTransaction': { db, lease, options: options('FencedTransactionOptions'), body },
  'sql.claimFence': { db: { ...db, valid: inTransaction }, lease, options: options('ClaimOptions') },
  'sql.createFenceTable': { db },
  'sql.pruneFences': { db, options: options('PruneOptions') },

  'telemetry.instrument': { options: options('InstrumentOptions') },
  'telemetry.uninstrument': {},

  'Redlock.constructor': { clients: parameter('any', ({ url }) => [url]), settings, scripts: parameter('scripts', {}) },
  'Redlock.acquire': { resources, duration, settings },
  'Redlock.extend': { lock: redlockLock, duration, settings },
  'Redlock.release': { lock: redlockLock, settings },
  'Redlock.using': { resources, duration, settings, routine: { ...body, type: 'any' } },
  'Redlock.lockWithOptions': { resources, duration, options: settings },
  'Redlock.acquireWithOptions': { resources, duration, options: settings },
}

const excused = [
  [/^(Atomic|Election|Lease|Lock|RateLimit|RunOnce|ScheduledJob|Semaphore|Transaction)\.constructor$/, 'it is declared as private'],
  [/^(Quorlock|SharedFailure)Error\./, 'an error has no scope, and a program does not create it'],
  [/^quorlock\.releaseOnSignal$/, 'it has no argument or handle, and changes the process; process.test.js covers it'],
  [/^Redlock\.(quit|lock|unlock|disposer)$|^redlock\.(Lock|\w+Error)\./, 'it takes no settings; redlock.test.js compares it with redlock'],
  [/^redlock\.Redlock4\./, 'it inherits from Redlock, or calls it'],
]

// A transaction whose function is still running. It ends with the case.
function openTransaction({ client, name, cleanUp }) {
  return new Promise((opened, failed) => {
    const ended = client.atomic().transaction([name], (tx) => new Promise((end) => {
      cleanUp.push(() => (end(), ended))
      opened(tx)
    })).catch(failed)
  })
}

// The objects on which the operations of each receiver are called.
const semaphore = ({ client, name }) => client.semaphore(name, 1)
const receivers = {
  Client: { '': ({ client }) => client },
  Lease: { '': ({ client, name }) => client.rwLock(name).write.acquire() },
  Lock: { semaphore, read: ({ client, name }) => client.rwLock(name).read, write: ({ client, name }) => client.rwLock(name).write },
  Semaphore: { '': semaphore },
  Election: { '': ({ client, name }) => client.election(name) },
  RunOnce: { '': ({ client, name }) => client.runOnce(name, { keep: DAY }) },
  ScheduledJob: { '': ({ client, name }) => client.scheduled(name) },
  RateLimit: {
    '': ({ client, name, rate }) => client.rateLimit(name, rate),
    batch: ({ client, name, rate }) => client.rateLimit(name, { ...rate, batch: 2 }),
  },
  Atomic: { '': ({ client }) => client.atomic() },
  Transaction: { '': openTransaction },
  FenceGate: { '': () => new quorlock.FenceGate(1) },
  MemoryServer: { '': ({ name }) => new quorlock.MemoryServer(name) },
  Redlock: { '': ({ url }) => new Redlock([url]) },
  sql: { '': () => sql },
  telemetry: { '': () => telemetry },
}

class Operation {
  constructor(key, parameters, variant, receiver) {
    ;[this.id, this.owner, this.member] = /^(\w+)\.(\w+)/.exec(key)
    this.title = variant ? `${key} (${variant})` : key
    this.variant = variant
    this.parameters = parameters
    const type = { ...quorlock, Redlock }[this.owner]
    this.isStatic = this.member === 'constructor' || this.member === 'fromRedis'
    this.receiver = this.isStatic ? () => type : receiver
  }

  takes(option) {
    return option in (this.parameters.options?.fields ?? {})
  }

  async validArguments(context) {
    const valid = {}
    for (const [each, { valid: make }] of Object.entries(this.parameters)) valid[each] = await make(context)
    return valid
  }

  // Calls it, and ends what it returns, as a correct program would.
  async call(receiver, given) {
    const values = Object.values(given)
    const member = receiver[this.member === 'asyncDispose' ? Symbol.asyncDispose : this.member]
    if (this.member === 'constructor') return new receiver(...values)
    const result = typeof member === 'function' ? await member.apply(receiver, values) : member
    if (result instanceof quorlock.Lease) await result.release()
    if (result?.[Symbol.asyncIterator]) for await (const first of result) return first
    return result
  }
}

const all = Object.entries(operations).flatMap(([key, parameters]) =>
  Object.entries(receivers[key.split('.')[0]]).map(([variant, receiver]) => new Operation(key, parameters, variant, receiver)),
)

// No lease expires and no request times out, so a leak cannot heal and a slow machine cannot fail a case.
const newClient = (url) => new quorlock.Client(url, { ttl: 600_000, serverTimeout: 20_000 })

let cases = 0

// What one case works with. It has a name of its own, and counts the runs of its body.
function newCase(client, url) {
  return { client, url, name: `case${++cases}`, rate: { limit: 100, per: 100 * DAY }, runs: 0, cleanUp: [] }
}

// Counts the cases of a table, and reports all that fail.
class Table {
  #cases = 0
  #failures = []

  async check(title, assertions) {
    this.#cases++
    try {
      await assertions()
    } catch (error) {
      this.#failures.push(`${title}: ${error.message.replace(/\s+/g, ' ')}`)
    }
  }

  report(t) {
    t.diagnostic(`${this.#cases} cases, ${this.#failures.length} failed`)
    assert.ok(this.#cases > 0)
    assert.ok(this.#failures.length === 0, this.#failures.join('\n'))
  }
}

module.exports = { Table, database, excused, newCase, newClient, operations: all }
