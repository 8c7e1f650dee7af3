'use strict'
// Detects self-deadlock: code that waits for a lock that it already holds. It gets a warning rather than an error, because work that a body
// starts without awaiting it may legitimately wait until the body has ended.
//
// The first use of AsyncLocalStorage makes every await in the process about three times as expensive on Node 20. It is therefore used only
// for subscribers of the warning channel. Otherwise the caller is identified by its async stack trace, and only if a body of the same client
// holds the lock. That misses callers in a timer or callback, which get the core's warning after one TTL.
const { AsyncLocalStorage } = require('node:async_hooks')
const { hears, warn } = require('./process.js')

// A claim describes an acquire. It takes `part` of the `whole` capacity of each of `names`, which are locks of one `kind`. `wait` is its
// client's default timeout.
/** @typedef {{ client: object, kind: string, names: string[], part: number, whole: number, wait?: number }} Claim */
/**
 * A running body. `marker` is a function in its stack trace.
 * @typedef {{ marker: Function, lease: { held: boolean }, claim: Claim, ended: boolean }} Body
 */

/** The running bodies of each client, by lock name. @type {WeakMap<object, Map<string, Set<Body>>>} */
const running = new WeakMap()
/** The bodies around the running code. @type {AsyncLocalStorage<Body[]>} */
const context = new AsyncLocalStorage()

/** Adds `body` to `running`, and returns a function that removes it. @param {Body} body */
function register(body) {
  const { client } = body.claim
  const names = [...body.claim.names] // the caller may change its array
  const byName = running.get(client) ?? new Map()
  running.set(client, byName)
  for (const name of names) byName.set(name, (byName.get(name) ?? new Set()).add(body))
  return () => {
    body.ended = true
    for (const name of names) {
      const bodies = byName.get(name)
      bodies?.delete(body)
      if (bodies?.size === 0) byName.delete(name)
    }
  }
}

// The name of every marker. It is a string, so that no minifier changes it.
const MARKER = 'quorlock: under a lease'

/** Returns a function that belongs to one body and captures nothing. @returns {<T>(start: () => T) => Promise<T>} */
function newMarker() {
  return { [MARKER]: async (/** @type {() => any} */ start) => await start() }[MARKER]
}

// Runs `start` as a body that holds `claim`, so that acquires inside it can be recognized.
/** @template T @param {{ held: boolean }} lease @param {Claim} claim @param {() => T} start */
async function inside(lease, claim, start) {
  const marker = newMarker()
  const body = { marker, lease, claim, ended: false }
  const unregister = register(body)
  try {
    if (!hears('warn')) return await marker(start)
    return await context.run([...(context.getStore() ?? []).filter(({ ended }) => !ended), body], marker, start)
  } finally {
    unregister()
  }
}

/** Returns those of `bodies` that the caller is in. @param {Body[]} bodies */
function aroundCaller(bodies) {
  const around = context.getStore()
  if (around !== undefined) return bodies.filter((body) => around.includes(body))
  // A stack trace shows only names. They are unique just for this moment, because error trackers group errors by them.
  const rename = (/** @type {(i: number) => string} */ nameOf) =>
    bodies.forEach(({ marker }, i) => Object.defineProperty(marker, 'name', { value: nameOf(i) }))
  rename((i) => `quorlock: body ${i}`)
  const names = new Set(callers())
  const found = bodies.filter(({ marker }) => names.has(marker.name))
  rename(() => MARKER)
  return found
}

// Warns if the caller's own bodies block `claim`. Call it when a wait begins.
/** @param {Claim} claim @param {number} [wait] */
function tellOfOwn({ client, kind, names, part, whole, wait: usual }, wait = usual) {
  const byName = running.get(client)
  if (!byName?.size || wait === 0) return
  const leaveNoRoom = (/** @type {Body[]} */ bodies) =>
    bodies.length > 0 && bodies.reduce((sum, { claim }) => sum + claim.part, part) > whole
  for (const name of names) {
    const holders = [...(byName.get(name) ?? [])].filter(({ claim }) => claim.kind === kind)
    if (leaveNoRoom(holders) && leaveNoRoom(aroundCaller(holders).filter(({ lease }) => lease.held))) {
      warn('possible deadlock: the lock is held by the very code that waits for it; to nest calls, pass the outer lease as `within`', { name })
    }
  }
}

/** Returns the function names in the caller's async stack trace, or none if `Error` is frozen. @returns {(string | null)[]} */
function callers() {
  const { prepareStackTrace, stackTraceLimit } = Error
  /** @type {typeof prepareStackTrace} */
  const toNames = (_, sites) => sites.map((site) => site.getFunctionName())
  Reflect.set(Error, 'prepareStackTrace', toNames)
  Reflect.set(Error, 'stackTraceLimit', Infinity)
  try {
    const { stack } = new Error()
    return Array.isArray(stack) ? stack : []
  } finally {
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace)
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit)
  }
}

// Whether the caller runs inside a body. Reading the stack is slow, but costs nothing until this is called.
function isUnder() {
  return callers().includes(MARKER)
}

module.exports = { inside, isUnder, tellOfOwn }
