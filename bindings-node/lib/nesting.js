// @ts-check
'use strict'
// Tracks which bodies the running code is inside. A drain admits the nested locks of such code.
//
// Code that waits for a lock that it already holds gets a warning rather than an error, because work that a body starts without awaiting it
// may legitimately wait until the body has ended.
const { AsyncLocalStorage } = require('node:async_hooks')
const { warn } = require('./process.js')

// A claim describes an acquire. It takes `part` of the `whole` capacity of each of `names`, which are locks of one `kind`. `wait` is its
// client's default timeout.
/** @typedef {{ client: object, kind: string, names: string[], part: number, whole: number, wait?: number }} Claim */
/** @typedef {{ lease: { held: boolean }, claim: Claim }} Holding */
/**
 * A body is emptied when it ends, because every timer and socket that it has created keeps its context, and must not keep its client.
 * One that a drain has admitted as nested does not make its code a holder. Otherwise each job of a poller could start the next, without end.
 * @typedef {{ holding: Holding | undefined, isAdmitted: boolean }} Body
 */

/** The bodies around the running code. @type {AsyncLocalStorage<Body[]>} */
const context = new AsyncLocalStorage()

// While a client waits for its holders it serves nobody else: then callers have to show that they hold something.
let drains = 0

const isDraining = () => drains > 0

/** @param {() => Promise<unknown>} close */
async function draining(close) {
  drains++
  try {
    await close()
  } finally {
    drains--
  }
}

/** @param {Body} body */
const isRunning = (body) => body.holding !== undefined

// Returns a body that holds `claim`, for `runAs`. Call `leave` when it has ended.
/** @param {{ held: boolean }} lease @param {Claim} claim @returns {Body} */
function enter(lease, claim) {
  return { holding: { lease, claim }, isAdmitted: isDraining() && (context.getStore()?.some(isRunning) ?? false) }
}

// Calls `start(argument)` as `body`, so that acquires inside it can be recognized.
/** @template A, T @param {Body} body @param {(argument: A) => T} start @param {A} argument */
function runAs(body, start, argument) {
  const outer = context.getStore()
  return context.run(outer === undefined ? [body] : [...outer.filter(isRunning), body], start, argument)
}

/** @param {Body} body */
function leave(body) {
  body.holding = undefined
}

const bodiesAround = () => context.getStore()

// Warns if the caller's own bodies block `claim`. Call it when a wait begins.
/** @param {Claim} claim @param {number} [wait] */
function tellOfOwn({ client, kind, names, part, whole, wait: usual }, wait = usual) {
  const bodies = context.getStore()
  if (bodies === undefined || wait === 0) return
  const holdings = bodies.flatMap(({ holding }) => holding ?? [])
  const related = holdings.filter(({ claim }) => claim.client === client && claim.kind === kind)
  for (const name of names) {
    const own = related.filter(({ lease, claim }) => claim.names.includes(name) && lease.held)
    if (own.length > 0 && own.reduce((sum, { claim }) => sum + claim.part, part) > whole) {
      warn('possible deadlock: the lock is held by the very code that waits for it; to nest calls, pass the outer lease as `within` and await them one at a time', { name })
    }
  }
}

// Whether a drain waits for the work of one of these bodies.
/** @param {Body[] | undefined} bodies */
function isUnder(bodies) {
  return bodies?.some((body) => isRunning(body) && !body.isAdmitted) ?? false
}

module.exports = { bodiesAround, draining, enter, isDraining, isUnder, leave, runAs, tellOfOwn }
