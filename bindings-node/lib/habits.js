'use strict'
// Advice for calls in the style of redlock and other Redis lock libraries.

const USE_WAIT = 'use `wait`, the timeout in milliseconds; waiters are woken when the lock is free, and 0 makes one attempt'
const USE_URL = 'pass a URL such as "redis://user:password@host:6379/0", or call Client.fromRedis() with your ioredis or node-redis client'

/** @type {Map<string, string>} */
const options = new Map(
  Object.entries({
    timeout: "use `ttl` for the lock's expiry, or `wait` for how long to wait for it",
    duration: 'use `ttl`',
    lockTimeout: 'use `ttl`',
    acquireTimeout: 'use `wait`',
    blocking: 'use tryAcquire() or `wait: 0` instead of `blocking: false`',
    retryCount: USE_WAIT,
    retryDelay: USE_WAIT,
    retryJitter: USE_WAIT,
    driftFactor: "use the client's `drift`",
    automaticExtensionThreshold: 'leases are renewed automatically, unless you pass `renew: false`',
    timezone: 'a scheduled job takes its time zone as `tz`',
    timeZone: 'a scheduled job takes its time zone as `tz`',
    host: USE_URL,
    port: USE_URL,
    db: USE_URL,
    reentrant: 'pass the outer lease as `within`; such calls do not take turns, so await them one at a time, not with Promise.all',
    within: 'pass it to the call that acquires, such as withLock(), campaign() or run()',
  }),
)

/**
 * Says why an option is not accepted.
 * @param {string} name
 * @param {object} accepted Has a property for each option of the call.
 */
function unknownOption(name, accepted) {
  // The manual uses Python's spelling.
  const camelCase = name.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase())
  const advice = Object.hasOwn(accepted, camelCase) ? `use \`${camelCase}\`` : options.get(name)
  return advice ? `is not an option here: ${advice}` : 'is not an option here'
}

/**
 * Makes methods that a class does not have throw a TypeError with advice. They are inherited, so they are no part of the class itself.
 * @param {{ prototype: object }} target
 * @param {Record<string, string>} methods
 */
function explainMissing(target, methods) {
  const base = {}
  for (const [method, advice] of Object.entries(methods)) {
    const value = () => {
      throw new TypeError(`quorlock has no ${method}() here: ${advice}`)
    }
    Object.defineProperty(base, method, { value, writable: true, configurable: true })
  }
  Object.setPrototypeOf(target.prototype, base)
}

module.exports = { USE_URL, explainMissing, unknownOption }
