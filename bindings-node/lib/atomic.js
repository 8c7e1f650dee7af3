'use strict'
const native = require('./native.js')
const { run } = require('./calls.js')
const { contentOf, stored } = require('./content.js')
const { invalid, orThrow } = require('./error.js')
const { check, checkOptions, checkStrings, is, types } = require('./options.js')
const { hasRun } = require('./unfinished.js')

// Values that change only as a whole. Documented in ../index.d.ts.
class Atomic {
  #client // so that it is not collected while its atomic updates are in use
  #native
  #number // the native client's

  constructor(client, native, number) {
    this.#client = client
    this.#native = native
    this.#number = number
  }

  async compareAndSet(key, expected, value, options) {
    check('key', key, is.string)
    if (expected !== null) expected = stored('expected', expected)
    if (value !== null) value = stored('value', value)
    const { ttl } = checkOptions(options, types.write)
    return await run(this, (number) => this.#native.compareAndSet(number, key, expected, value, ttl))
  }

  async decrementIfAtLeast(key, n, options) {
    check('key', key, is.string)
    n = integer('n', n)
    const { floor = 0n, ...made } = checkOptions(options, types.decrement)
    const [start, ttl] = beginning(made)
    return await run(this, (number) => this.#native.decrementIfAtLeast(number, key, n, BigInt(floor), start, ttl))
  }

  async incrementIfAtMost(key, n, ceiling, options) {
    check('key', key, is.string)
    n = integer('n', n)
    ceiling = integer('ceiling', ceiling)
    const [start, ttl] = beginning(checkOptions(options, types.increment))
    return await run(this, (number) => this.#native.incrementIfAtMost(number, key, n, ceiling, start, ttl))
  }

  async transfer(from, to, amount) {
    check('from', from, is.string)
    check('to', to, is.string)
    amount = integer('amount', amount)
    return await run(this, (number) => this.#native.transfer(number, from, to, amount))
  }

  async transaction(keys, body, options) {
    checkStrings('keys', keys)
    check('body', body, is.body)
    const { maxAttempts, wait } = checkOptions(options, types.transaction)
    const transaction = orThrow(this.#native.begin(keys, maxAttempts, wait))
    try {
      for (;;) {
        const tx = new Transaction(transaction, await run(this, (number) => transaction.attempt(number)))
        let result
        try {
          result = hasRun(await body(tx))
        } catch (error) {
          // It may come from reads of a state that never existed.
          if (await run(this, (number) => transaction.mustRetry(number)).catch(() => false)) continue
          throw error
        }
        if (await run(this, (number) => transaction.commit(number))) return result
      }
    } catch (error) {
      await run(this, (number) => transaction.discard(number)).catch(() => {})
      throw error
    }
  }

  async replace(key, kind, items, options) {
    check('key', key, is.string)
    check('kind', kind, is.string)
    const { ttl, progress } = checkOptions(options, types.replace)
    const replacement = orThrow(this.#native.replace(key, kind, ttl))
    const content = contentOf(kind, items)
    const add = async (parts) => {
      const count = await run(this, (number) => replacement.add(number, parts))
      await progress?.(count)
    }
    try {
      let [parts, count] = [[], 0]
      for await (const item of content.items) {
        parts.push(...content.parts(item))
        if (++count % native.BATCH !== 0) continue
        await add(parts)
        parts = []
      }
      if (parts.length > 0) await add(parts)
      return await run(this, (number) => replacement.commit(number))
    } catch (error) {
      await run(this, (number) => replacement.discard(number)).catch(() => {})
      throw error
    }
  }

  async eval(keys, script, args = []) {
    checkStrings('keys', keys)
    check('script', script, is.string)
    const given = words('args', args)
    return await run(this, (number) => native.evalScript(this.#number, number, keys, script, given.length > 0 ? given : undefined))
  }

  async fencedGet(key, fence) {
    check('key', key, is.string)
    check('fence', fence, is.fence)
    return await run(this, (number) => this.#native.fencedGet(number, key, fence))
  }

  async fencedSet(key, value, fence, options) {
    check('key', key, is.string)
    value = stored('value', value)
    check('fence', fence, is.fence)
    const { ttl } = checkOptions(options, types.write)
    await run(this, (number) => this.#native.fencedSet(number, key, value, fence, ttl))
  }

  async fencedUpdate(keys, fence, script, args = []) {
    checkStrings('keys', keys)
    check('fence', fence, is.fence)
    check('script', script, is.string)
    const given = words('args', args)
    return await run(this, (number) => this.#native.fencedUpdate(number, keys, fence, script, given))
  }
}

// An attempt of a transaction, as its body sees it. Documented in ../index.d.ts.
class Transaction {
  #native
  #attempt

  constructor(native, attempt) {
    this.#native = native
    this.#attempt = attempt
  }

  get attempt() {
    return this.#attempt
  }

  async get(key) {
    check('key', key, is.string)
    return await run(this, (number) => this.#native.read(number, this.#attempt, ['GET', key]))
  }

  async read(...command) {
    const given = words('command', command)
    return await run(this, (number) => this.#native.read(number, this.#attempt, given))
  }

  queue(...command) {
    orThrow(this.#native.queue(this.#attempt, words('command', command)))
  }
}

function integer(parameter, value) {
  return BigInt(check(parameter, value, is.integer))
}

// With what an absent counter is made, and for how long.
function beginning({ start, ttl }) {
  if (start !== undefined) return [BigInt(start), ttl]
  if (ttl !== undefined) throw invalid('ttl', ttl, 'must be given together with start: an existing counter keeps its TTL')
  return []
}

// The words of a command, numbers among them as text.
function words(parameter, given) {
  check(parameter, given, is.array)
  return given.map((word, i) => {
    if (is.word(word) !== true) check(`${parameter}[${i}]`, word, is.word)
    return typeof word === 'number' || typeof word === 'bigint' ? String(word) : word
  })
}

module.exports = { Atomic, Transaction }
