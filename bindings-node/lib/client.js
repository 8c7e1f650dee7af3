'use strict'
const { inspect } = require('node:util')
const native = require('./native.js')
const { Atomic } = require('./atomic.js')
const { port, run } = require('./calls.js')
const { Provider } = require('./credentials.js')
const { Election } = require('./election.js')
const { QuorlockError, invalidSecret, orThrow } = require('./error.js')
const { USE_URL, explainMissing } = require('./habits.js')
const { fromRedis } = require('./from_redis.js')
const { getOrRun } = require('./get_or_run.js')
const { lockOf, statusOf } = require('./holder.js')
const { Lease } = require('./lease.js')
const { Lock, Semaphore } = require('./lock.js')
const { draining } = require('./nesting.js')
const { check, checkClientOptions, checkNames, checkOptions, checkReadable, is, types } = require('./options.js')
const { RateLimit } = require('./rate_limit.js')
const { RunOnce } = require('./run_once.js')
const { ScheduledJob, checkJobOptions, recordOf } = require('./scheduled.js')

const { Exclusive: EXCLUSIVE, Permits: PERMITS, Read: READ, Write: WRITE } = native.Mode

// Its servers, and the entry to every verb. Documented in ../index.d.ts.
class Client {
  #native
  #number // the native client's, which is slow to read
  #provider
  #wait

  constructor(urls, options) {
    // A URL object shows its text as `href`, whichever realm or library it is of.
    const texts = (Array.isArray(urls) ? urls : [urls]).map((url) => url?.href ?? url)
    if (!texts.every((url) => typeof url === 'string')) {
      throw invalidSecret('urls', urls, `must be a URL or an array of URLs: ${USE_URL}`)
    }
    const checked = checkClientOptions(options)
    this.#provider = checked.credentials && new Provider(checked.credentials)
    const client = native.connect(port, texts, checked, this.#provider?.answer)
    if (!(client instanceof native.Client)) throw new QuorlockError(client)
    this.#native = client
    this.#number = client.number
    this.#wait = checked.wait
  }

  static fromRedis(redis, options) {
    return new this(...fromRedis(redis, options))
  }

  // This and `withLock` are not `async`, which would cost two more promises.
  acquire(name, options) {
    try {
      return this.#lock(name).acquire(options)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async tryAcquire(name, options) {
    return await this.#lock(name).tryAcquire(options)
  }

  withLock(name, options, body) {
    try {
      return this.#lock(name).withLock(options, body)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  getOrRun(name, options, read, make) {
    if (typeof options === 'function' && make === undefined) [options, read, make] = [undefined, options, read]
    return getOrRun(this.#number, this.#claim('lock', [name]), options, read, make)
  }

  async acquireAll(names, options) {
    return await this.#all(names).acquire(options)
  }

  async tryAcquireAll(names, options) {
    return await this.#all(names).tryAcquire(options)
  }

  async withLockAll(names, options, body) {
    return await this.#all(names).withLock(options, body)
  }

  #lock(name) {
    return new Lock(this.#number, EXCLUSIVE, check('name', name, is.name), this.#claim('lock', [name]))
  }

  #all(names) {
    const all = checkNames(names)
    return new Lock(this.#number, EXCLUSIVE, all, this.#claim('lock', all))
  }

  // See nesting.js.
  #claim(kind, names, part = 1, whole = 1, wait = this.#wait) {
    return { client: this, kind, names, part, whole, wait }
  }

  semaphore(name, permits, options) {
    check('name', name, is.string)
    check('permits', permits, is.whole)
    const { n = 1 } = checkOptions(options, types.semaphore)
    orThrow(native.checkLock(this.#number, PERMITS, name, permits, n))
    return new Semaphore(this.#native, this.#number, this.#claim('semaphore', [name], n, permits))
  }

  rwLock(name) {
    check('name', name, is.string)
    const readers = 2 ** 32 // more than there can be
    orThrow(native.checkLock(this.#number, READ, name, readers, 1))
    const side = (mode, part) => new Lock(this.#number, mode, name, this.#claim('rw', [name], part, readers))
    return { name, read: side(READ, 1), write: side(WRITE, readers) }
  }

  election(name, options) {
    check('name', name, is.string)
    const given = checkOptions(options, types.election)
    return new Election(orThrow(this.#native.election(name, given)), this.#claim('lock', [name], 1, 1, given.wait))
  }

  runOnce(name, options, ...body) {
    if (typeof options === 'function') return this.#runOnce(name, body[0], options)
    if (body.length > 0) return this.#runOnce(name, options, ...body)
    check('name', name, is.string)
    return this.#job(name, checkOptions(options, types.runOnce), options, true)
  }

  // Whatever is wrong with a call that gives a promise comes by that.
  async #runOnce(name, options, body) {
    const checked = checkOptions(options, types.runOnceNow)
    check('name', name, is.string)
    const { signal, within } = checked
    return (await this.#job(name, checked, checked, false).attempt(body, { signal, within })).value
  }

  #job(name, checked, given, validates) {
    check('keep', given?.keep, is.number)
    return new RunOnce(this.#native, this.#number, this.#claim('lock', [name], 1, 1, checked.wait), checked, validates)
  }

  scheduled(name, options) {
    check('name', name, is.string)
    const checked = checkJobOptions(options)
    return new ScheduledJob(orThrow(this.#native.scheduled(name, checked)), this.#claim('lock', [name], 1, 1, checked.wait))
  }

  async jobRecord(name) {
    check('name', name, is.string)
    return recordOf(await run(this, (number) => this.#native.jobRecord(number, name)))
  }

  async jobMetrics(names) {
    const all = checkNames(typeof names === 'string' ? [names] : names)
    return await run(this, (number) => this.#native.jobMetrics(number, all))
  }

  async ping(timeout) {
    if (timeout !== undefined) check('timeout', timeout, is.number)
    return await run(this, (number) => this.#native.ping(number, timeout))
  }

  async inspect(name) {
    check('name', name, is.string)
    return lockOf(await run(this, (number) => this.#native.inspect(number, name)))
  }

  async status(name) {
    check('name', name, is.string)
    return statusOf(await run(this, (number) => this.#native.status(number, name)))
  }

  async names(prefix = '') {
    prefix ??= ''
    check('prefix', prefix, is.keyPart)
    return await run(this, (number) => this.#native.names(number, prefix))
  }

  async breakLock(name) {
    check('name', name, is.string)
    return await run(this, (number) => this.#native.breakLock(number, name))
  }

  async adopt(exported) {
    if (typeof exported !== 'string') throw invalidSecret('exported', exported, 'must be the string that lease.export() returned')
    const lease = await run(this, (number) => this.#native.adopt(number, exported))
    return new Lease(lease, lease.name)
  }

  atomic() {
    return new Atomic(this, this.#native.atomic(), this.#number)
  }

  rateLimit(name, rate) {
    check('name', name, is.string)
    const checked = checkOptions(rate, types.rate)
    const { limit, per } = rate ?? {}
    check('limit', limit, is.whole)
    check('per', per, is.number)
    const { burst, batch, strict } = checked
    // Only a strict limit's handle has state, and only a batch needs the handle for each take.
    if (strict || batch !== undefined) return new RateLimit(this, orThrow(this.#native.rateLimit(name, checked)), name)
    orThrow(native.checkRateLimit(this.#number, name, limit, per, burst))
    return new RateLimit(this, undefined, name, { client: this.#native, number: this.#number, limit, per, burst })
  }

  stats() {
    return this.#native.stats()
  }

  rateLimitStats() {
    return this.#native.rateLimitStats()
  }

  prometheus(labels = {}) {
    check('labels', labels, (value) => (typeof value === 'object' && value !== null) || 'must be an object')
    return orThrow(this.#native.prometheus(Object.entries(checkReadable('labels', labels)).map(([name, value]) => [name, String(value)])))
  }

  async close(options) {
    const { drain } = checkOptions(options, types.close)
    await draining(() => run(this, (number) => this.#native.close(number, drain)))
    this.#provider?.close()
  }

  async [Symbol.asyncDispose]() {
    await run(this, (number) => this.#native.waitForDrain(number)).catch(() => {})
    await this.close().catch(() => {})
  }

  [inspect.custom]() {
    return 'Client {}'
  }
}

explainMissing(Client, {
  lock: 'use withLock(name, body) or acquire(name)',
  using: 'use withLock(name, { ttl }, body), and lease.signal in the body',
  release: 'call release() on the lease that acquire() returned',
  unlock: 'call release() on the lease that acquire() returned',
  quit: 'use close()',
})

module.exports = { Client }
