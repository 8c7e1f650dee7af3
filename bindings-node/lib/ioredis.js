// @ts-check
'use strict'
// Reads the connection settings of an ioredis client. The options that are not named here only tune ioredis's own connections.
const { refuse, unsupported } = require('./redis_settings.js')

/** @import { Settings } from './redis_settings.js' */

/** @param {any} client */
const isIoredis = (client) => typeof client?.defineCommand === 'function'

/** A cluster's startup node, in any form that ioredis accepts. @param {any} node @returns {any} */
function nodeOf(node) {
  if (typeof node === 'object') return node
  if (/^\d+$/.test(node)) return { port: node }
  const text = /^rediss?:\/\//i.test(node) ? node : `redis://${node.replace(/^\/\//, '')}`
  if (!URL.canParse(text)) throw refuse('one of its startup nodes is not a valid URL')
  const { hostname, port, username, password } = new URL(text)
  return { host: hostname.replace(/^\[|\]$/g, ''), port, username: decodeURIComponent(username), password: decodeURIComponent(password) }
}

/** @param {any} client */
const optionsOf = (client) => (client.isCluster ? { ...client.options, ...client.options.redisOptions } : client.options)

/** @param {unknown} option */
const isSet = (option) => Boolean(option) && (typeof option !== 'object' || Object.keys(Object(option)).length > 0)

const sendingMethods = ['sendCommand', 'eval', 'evalsha']

/** Names the subclass or option that may send commands somewhere else than the other options say. @param {any} client */
function customization(client) {
  const { getPrototypeOf, hasOwn } = Object
  // The classes above ioredis's own, which extends the one that has defineCommand.
  for (let kind = getPrototypeOf(client); getPrototypeOf(getPrototypeOf(kind) ?? {})?.defineCommand; kind = getPrototypeOf(kind)) {
    const method = sendingMethods.find((name) => hasOwn(kind, name))
    if (method) return `${kind.constructor.name} overrides ${method}`
  }
  const option = ['Connector', 'natMap'].find((name) => isSet(optionsOf(client)[name]))
  return option && `it has ${option}`
}

/** Names a method that has been replaced on this one client. @param {any} client */
function patch(client) {
  const method = sendingMethods.find((name) => Object.hasOwn(client, name))
  return method && `its ${method} is replaced`
}

/** @param {any} client @returns {number | string | undefined} */
function selectedDb({ condition, prevCondition, offlineQueue, options }) {
  if (!prevCondition) return condition?.select ?? options.db
  // While it reconnects, ioredis 5 resets `condition` to the configured database and keeps the selected one in `prevCondition`.
  if (condition && condition.select !== options.db) return condition.select
  const queued = offlineQueue.toArray().findLast((/** @type {any} */ { command }) => command.name.toLowerCase() === 'select')
  return queued ? Number(queued.command.args[0]) : prevCondition.select
}

/** Reads the settings as they are now, which includes the database after `select`. @param {any} client @returns {Settings} */
function readIoredis(client) {
  if (typeof client.sendCommand !== 'function' || !(client.connector ?? client.connectionPool)) {
    throw refuse("it is a mock, and quorlock would connect to a real server; in tests, pass the URL 'memory://'")
  }
  const { options } = client
  const given = optionsOf(client)
  if (given.useSRVRecords) throw unsupported('useSRVRecords')
  const keyPrefix = String(options.keyPrefix || given.keyPrefix || '')
  if (client.isCluster) {
    const nodes = client.startupNodes.map(nodeOf)
    // The nodes that ioredis discovers use redisOptions, so those are valid for the whole cluster.
    const { username, password } = given.password ? given : (nodes.find((/** @type {any} */ node) => node.password) ?? {})
    const tls = given.tls || nodes.find((/** @type {any} */ node) => node.tls)?.tls
    return { nodes, username: username || given.username, password, tls, keyPrefix }
  }
  const db = selectedDb(client)
  const { username, password, tls } = given
  if (given.sentinels) {
    const sentinel = { name: given.name, username: given.sentinelUsername, password: given.sentinelPassword, tls: given.sentinelTLS }
    return { nodes: given.sentinels, db, username, password, tls: given.enableTLSForSentinelMode && tls, sentinel, keyPrefix }
  }
  const { host, port, path } = { ...given, ...tls }
  return { nodes: [{ host, port }], path, db, username, password, tls, keyPrefix }
}

const [checkInterval, maxTimeout] = [100, 2 ** 31 - 1]

/** @type {WeakMap<object, (times: number) => number>} */
const defaultStrategies = new WeakMap()

/** The delays of this version of ioredis. Calling the program's own strategy could have side effects. @param {any} client */
function defaultStrategyOf(client) {
  if (client.isCluster) return (/** @type {number} */ times) => Math.min(50 * times, 2000)
  const type = Object.getPrototypeOf(client)
  const strategy = defaultStrategies.get(type) ?? client.duplicate({ lazyConnect: true, retryStrategy: undefined }).options.retryStrategy
  defaultStrategies.set(type, strategy)
  return strategy
}

/** About how many ms the client keeps a command while its server is down, assuming ioredis's own delays. @param {any} client */
function outageOf(client) {
  const { enableOfflineQueue, retryStrategy, clusterRetryStrategy, maxRetriesPerRequest = 20, commandTimeout } = optionsOf(client)
  const strategy = client.isCluster ? clusterRetryStrategy : retryStrategy
  if (!enableOfflineQueue || client.status === 'end' || typeof strategy !== 'function') return 0
  const retries = typeof maxRetriesPerRequest === 'number' && maxRetriesPerRequest >= 0 ? maxRetriesPerRequest : Infinity
  const delayOf = defaultStrategyOf(client)
  const rising = Math.min(retries, 40)
  const first = Array.from({ length: rising }, (_, i) => delayOf(i + 1)).reduce((sum, delay) => sum + delay, 0)
  return Math.min(Math.round(first + delayOf(40) * (retries - rising)), commandTimeout > 0 ? commandTimeout : Infinity)
}

/**
 * Calls `giveUp` once all clients would have dropped a command that they got now, but not before `least` ms. They may be closed meanwhile, or
 * have a retry strategy that `outageOf` cannot foresee. Returns the function that stops watching.
 * @param {any[]} clients @param {number} least @param {number} requestTimeout @param {() => void} giveUp
 */
function watchRetries(clients, least, requestTimeout, giveUp) {
  const [began, before] = [performance.now(), clients.map((client) => client.retryAttempts)]
  const hasGivenUp = (/** @type {any} */ client, /** @type {number} */ i) => {
    // The server of a client that has not tried to reconnect may only be slow.
    const isOverdue = client.retryAttempts > 0 || performance.now() > began + least + requestTimeout
    const retries = optionsOf(client).maxRetriesPerRequest ?? Infinity
    return isOverdue && (client.status === 'end' || client.manuallyClosing || (retries >= 0 && client.retryAttempts - before[i] > retries))
  }
  const check = () => (clients.every(hasGivenUp) ? giveUp() : (timer = setTimeout(check, checkInterval)))
  let timer = setTimeout(check, Math.min(least + checkInterval, maxTimeout))
  return () => clearTimeout(timer)
}

/** Whether the program has closed the client, or it has stopped reconnecting. @param {any} client @returns {Promise<boolean>} */
async function hasEnded(client) {
  if (client.status === 'end') return true
  if (!client.manuallyClosing) return false
  if (!['connecting', 'connect', 'ready'].includes(client.status)) return true
  // The client is closing, or has connected again and kept that flag. Only a command shows which.
  return await client.ping().then(() => false, () => true)
}

module.exports = { customization, hasEnded, isIoredis, outageOf, patch, readIoredis, watchRetries }
