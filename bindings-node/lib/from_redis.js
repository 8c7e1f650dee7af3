// @ts-check
'use strict'
// The constructor arguments for Client.fromRedis. Documented in ../index.d.ts.
const { invalidSecret } = require('./error.js')
const { customization, isIoredis, readIoredis } = require('./ioredis.js')
const { isNodeRedis, readNodeRedis } = require('./node_redis.js')
const { checkOptions, types } = require('./options.js')
const { optionsOf, refuse, urlOf } = require('./redis_settings.js')

/** @param {unknown} client */
function read(client) {
  if (isIoredis(client)) {
    const [settings, why] = [readIoredis(client), customization(client)]
    if (why) throw refuse(`${why}, which fromRedis cannot copy; pass a URL or a plain client`)
    return settings
  }
  if (isNodeRedis(client)) return readNodeRedis(client)
  throw invalidSecret('client', client, 'must be a client of ioredis or node-redis')
}

/** @param {unknown} redis @param {unknown} options @returns {[string[], object]} */
function fromRedis(redis, options) {
  const own = Object.fromEntries(Object.entries(checkOptions(options, types.client)).filter(([, value]) => value !== undefined))
  const login = ['credentials', 'password', 'passwordFile'].some((name) => name in own) ? { password: undefined, provider: undefined } : {}
  const all = (Array.isArray(redis) ? redis : [redis]).map((client) => ({ ...read(client), ...login }))
  if (all.some(({ keyPrefix }) => keyPrefix)) {
    if (own.exactKeys) throw refuse("keyPrefix does not apply with exactKeys; add the prefix to each name, and pass duplicate({ keyPrefix: '' }) or a URL")
    if (own.prefix === undefined) throw refuse("keyPrefix does not apply to quorlock's keys; set the option prefix, such as 'app:lock:'")
  }
  return [all.map(urlOf), { ...optionsOf(all), ...own }]
}

module.exports = { fromRedis }
