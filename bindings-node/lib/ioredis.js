// @ts-check
'use strict'
// From a client of ioredis to the URL and the options by which we reach the same server.
const { invalidSecret } = require('./error.js')

/** @param {(string | number | { host?: string, port?: number })[]} nodes @param {number} usual the port */
function hosts(nodes, usual) {
  const each = nodes.map((node) => {
    if (typeof node === 'string') return node.includes('//') ? new URL(node).host : node
    const { host = 'localhost', port = usual } = typeof node === 'number' ? { port: node } : node
    return `${host.includes(':') ? `[${host}]` : host}:${port}`
  })
  return each.join(',')
}

/**
 * @param {any} client or a URL
 * @returns {{ url: string, keyPrefix: string, tls?: { ca?: unknown, cert?: unknown, key?: unknown } }}
 */
function serverOf(client) {
  if (typeof (client?.href ?? client) === 'string') return { url: String(client), keyPrefix: '' }
  if (typeof client?.defineCommand !== 'function') throw invalidSecret('clients', client, 'must be clients of ioredis, or URLs')
  const given = { ...client.options, ...client.options.redisOptions }
  const { db, username, password, sentinelUsername, sentinelPassword, tls } = given
  const scheme = tls ? 'rediss' : 'redis'
  let where = `${scheme}://${hosts(client.isCluster ? client.startupNodes : [given], 6379)}`
  if (given.path) where = `unix://${given.path.split('/').map(encodeURIComponent).join('/')}`
  if (given.sentinels) where = `${scheme}+sentinel://${hosts(given.sentinels, 26379)}/${encodeURIComponent(given.name)}`
  const query = Object.entries({ db, username, password, sentinel_user: sentinelUsername, sentinel_pass: sentinelPassword })
    .filter(([, value]) => value)
    .map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
  return { url: `${where}?${query.join('&')}`, keyPrefix: given.keyPrefix ?? '', tls }
}

/** @param {unknown[]} clients */
function serversOf(clients) {
  const servers = clients.map(serverOf)
  const [keyPrefix = '', ...others] = new Set(servers.map((server) => server.keyPrefix))
  if (others.length > 0) throw invalidSecret('clients', clients, 'must all have the same keyPrefix')
  const pems = (/** @type {'ca' | 'cert' | 'key'} */ what) => servers.map(({ tls }) => [tls?.[what]].flat().join('\n')).filter(Boolean)
  const options = { caFile: pems('ca').join('\n') || undefined, clientCert: pems('cert')[0], clientKey: pems('key')[0] }
  return { urls: servers.map(({ url }) => url), keyPrefix, options }
}

module.exports = { serversOf }
