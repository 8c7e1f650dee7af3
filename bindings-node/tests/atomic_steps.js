'use strict'
// The steps of an actor that are atomic updates, and its gate for fences (the format: ../../tests/conformance/README.md).
const assert = require('node:assert/strict')
const { FenceGate } = require('../index.js')

// What a transaction read, and its attempts.
class Committed {
  constructor(read, attempts) {
    Object.assign(this, { read, attempts })
  }
}

class AtomicSteps {
  #bed
  #gates = {}

  constructor(bed) {
    this.#bed = bed
  }

  has(verb) {
    return /^(cas|decrement|increment|transfer|transaction|replace|eval|fenced_get|fenced_set|fenced_update|gate)$/.test(verb)
  }

  call(actor, client, verb, words) {
    return this[verb](verb === 'gate' ? actor : client.atomic(), ...words)
  }

  async cas(atomic, key, expected, value, ...rest) {
    return `${await atomic.compareAndSet(key, valueOf(expected), valueOf(value), options(rest))}`
  }

  async decrement(atomic, key, n, ...rest) {
    return `${(await atomic.decrementIfAtLeast(key, BigInt(n), options(rest))) ?? 'none'}`
  }

  async increment(atomic, key, n, ceiling, ...rest) {
    return `${(await atomic.incrementIfAtMost(key, BigInt(n), BigInt(ceiling), options(rest))) ?? 'none'}`
  }

  async transfer(atomic, from, to, amount) {
    const moved = await atomic.transfer(from, to, BigInt(amount))
    return moved ? `${moved.from},${moved.to}` : 'none'
  }

  async transaction(atomic, keys, ...parts) {
    const own = new Error('of the body')
    const body = async (tx) => {
      const read = []
      for (const [name, what] of parts.map(pair)) {
        if (name === 'get') read.push(shown(await tx.get(what)))
        else if (name === 'read') read.push(shown(await tx.read(...command(what))))
        else if (name === 'queue') tx.queue(...command(what))
        else if (name === 'do' || (name === 'once' && tx.attempt === 1)) await this.#bed.ask(what)
        else if (name === 'fail') throw own
      }
      return new Committed(read.length > 0 ? read.join(',') : 'ok', tx.attempt)
    }
    const limits = options(parts.filter((part) => /^(max_attempts|wait)=/.test(part)))
    try {
      return await atomic.transaction(keys.split(','), body, limits)
    } catch (error) {
      if (error === own) return 'failed'
      throw error
    }
  }

  async replace(atomic, key, kind, ...items) {
    const chosen = items[0]?.startsWith('ttl=') ? [items.shift()] : []
    const width = kind === 'hash' || kind === 'sorted_set' ? 2 : 1
    const bed = this.#bed
    async function* flat() {
      for (const item of items) {
        const [, name, what] = item.match(/^(items|do)=(.*)$/s) ?? []
        if (name === 'items') {
          const [first, last] = what.split('..').map(Number)
          for (let n = first; n <= last; n++) for (let i = 0; i < width; i++) yield Buffer.from(`${n}`)
        } else if (name === 'do') await bed.ask(what)
        else yield bytes(item)
      }
    }
    async function* pairs() {
      let first
      for await (const part of flat()) {
        if (first === undefined) first = part
        else {
          yield [first, kind === 'hash' ? part : Number(`${part}`.replace('inf', 'Infinity'))]
          first = undefined
        }
      }
    }
    return `${await atomic.replace(key, kind, width === 2 ? pairs() : flat(), options(chosen))}`
  }

  async eval(atomic, keys, script, ...args) {
    return shown(await atomic.eval(keys.split(','), script, args.map(bytes)))
  }

  async fenced_get(atomic, key, fence) {
    return shown(await atomic.fencedGet(key, Number(fence)))
  }

  async fenced_set(atomic, key, value, fence, ...rest) {
    return (await atomic.fencedSet(key, bytes(value), Number(fence), options(rest))) ?? 'ok'
  }

  async fenced_update(atomic, keys, fence, script, ...args) {
    return shown(await atomic.fencedUpdate(keys.split(','), Number(fence), script, args.map(bytes)))
  }

  gate(actor, resource, fence, ...rest) {
    this.#gates[actor] ??= new FenceGate(options(rest)?.capacity ?? 10_000)
    return this.#gates[actor].admit(resource, Number(fence)) ?? 'ok'
  }
}

const names = { ttl: 'ttl', wait: 'wait', max_attempts: 'maxAttempts', floor: 'floor', start: 'start', capacity: 'capacity' }

const pair = (word) => [word.slice(0, word.indexOf('=')), word.slice(word.indexOf('=') + 1)]

function options(list) {
  if (list.length === 0) return undefined
  return Object.fromEntries(list.map(pair).map(([name, n]) => [names[name], /^(floor|start)$/.test(name) ? BigInt(n) : Number(n)]))
}

const valueOf = (word) => (word === 'none' ? null : bytes(word))

// The bytes of a word, in which `\xHH` is one.
function bytes(word) {
  const [text, ...parts] = word.split('\\x')
  return Buffer.concat([Buffer.from(text), ...parts.flatMap((part) => [Buffer.from(part.slice(0, 2), 'hex'), Buffer.from(part.slice(2))])])
}

const command = (text) => text.split(' ').filter((word) => word !== '').map(bytes)

// A reply as the expectations write it.
function shown(reply) {
  if (reply === null) return 'none'
  if (typeof reply === 'number' || typeof reply === 'bigint') return `:${reply}`
  if (Array.isArray(reply)) return `[${reply.map(shown).join(',')}]`
  assert.ok(Buffer.isBuffer(reply), `${reply}`)
  const plain = (byte) => byte >= 0x21 && byte <= 0x7e && byte !== 0x5c
  return [...reply].map((byte) => (plain(byte) ? String.fromCharCode(byte) : `\\x${byte.toString(16).padStart(2, '0')}`)).join('')
}

module.exports = { AtomicSteps, Committed }
