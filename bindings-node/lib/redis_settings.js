// @ts-check
'use strict'
// Turns the settings of other Redis clients into quorlock's URLs and options. Each is honoured, known to be harmless, or refused by name.
const { readFileSync } = require('node:fs')
const { resolve } = require('node:path')
const { invalidSecret } = require('./error.js')

/**
 * @typedef {object} Settings One client's settings, as ioredis.js and node_redis.js read them.
 * @property {{ host?: string, port?: number | string }[]} nodes The server, or the cluster's nodes, or the sentinels.
 * @property {string | undefined} [path]
 * @property {number | string | undefined} [db]
 * @property {string | undefined} [username]
 * @property {string | undefined} [password]
 * @property {any} [provider] A node-redis credentials provider.
 * @property {any} [tls] Options for `tls.connect`, if TLS is on.
 * @property {{ name: string, username?: string | undefined, password?: string | undefined, tls?: any }} [sentinel]
 * @property {string} keyPrefix
 */

/** @param {string} why */
const refuse = (why) => invalidSecret('client', {}, why)

/** @param {string} name */
const unsupported = (name) => refuse(`quorlock opens its own connections and cannot apply ${name}; pass a URL, or a client without it`)

/** @param {Settings} settings */
function urlOf({ nodes, path, db, username, password, tls, sentinel }) {
  if (sentinel && Boolean(sentinel.tls) !== Boolean(tls)) throw refuse('tls must be on for both the sentinels and the servers, or for neither')
  if (path && tls) throw unsupported('tls on a Unix socket')
  const hosts = nodes.map(({ host, port }) => `${host?.includes(':') ? `[${host}]` : host || 'localhost'}:${port || (sentinel ? 26379 : 6379)}`)
  const scheme = tls ? 'rediss' : 'redis'
  // Without a database after it, a numeric name would be read as one. The query's `db` overrides it.
  let where = sentinel ? `${scheme}+sentinel://${hosts}/${encodeURIComponent(sentinel.name)}/0` : `${scheme}://${hosts}`
  if (path) where = `unix://${resolve(path).split('/').map(encodeURIComponent).join('/')}`
  const query = Object.entries({ db, username, password, sentinel_user: sentinel?.username, sentinel_pass: sentinel?.password })
  return `${where}?${query.flatMap(([name, value]) => (value ? `${name}=${encodeURIComponent(value)}` : [])).join('&')}`
}

const honouredTls = ['ca', 'cert', 'key', 'rejectUnauthorized', 'host', 'port', 'path', 'tls']
// These tune Node's own socket, or can only relax what quorlock enforces.
const harmlessTls =
  /^(family|keepAlive.*|noDelay|.*[tT]imeout|reconnectStrategy|autoSelectFamily.*|requestCert|session|enableTrace|honorCipherOrder|signal)$/

/** @param {any} tls @param {Settings['nodes']} nodes */
function checkTls(tls, nodes) {
  for (const [name, value] of Object.entries(tls)) {
    const isFine =
      value === undefined || value === null || honouredTls.includes(name) || harmlessTls.test(name) ||
      (name === 'servername' && nodes.some(({ host = 'localhost' }) => host === value)) ||
      (name === 'minVersion' && value !== 'TLSv1.3') ||
      // A function without parameters cannot pin a certificate. It turns off a check that quorlock still makes.
      (name === 'checkServerIdentity' && value.length === 0)
    if (!isFine) throw unsupported(`the TLS option ${name}`)
  }
}

/** @param {any} given A PEM option of `tls.connect`. @returns {string | undefined} */
function pem(given) {
  const texts = [given ?? []].flat().map((each) => each.pem ?? each)
  return texts.map((text) => (typeof text === 'string' ? text : Buffer.from(text).toString())).join('\n') || undefined
}

/** @type {string | undefined} */
let extraCas

/** The CAs that Node trusts without a `ca` option. @returns {string} */
function defaultCas() {
  const { rootCertificates, getCACertificates } = /** @type {any} */ (require('node:tls'))
  if (getCACertificates) return getCACertificates('default').join('\n')
  try {
    // Like Node, read the file once and ignore it if it is unreadable.
    extraCas ??= readFileSync(process.env.NODE_EXTRA_CA_CERTS ?? '', 'utf8')
  } catch {
    extraCas = ''
  }
  return [...rootCertificates, extraCas].join('\n')
}

/** @template T @param {string} name @param {T[]} values @returns {T | undefined} */
function common(name, values) {
  if (new Set(values).size > 1) throw refuse(`${name} must be the same for all servers and sentinels`)
  return values[0]
}

/** @param {any} provider @returns {Promise<{ username?: string, password: string }>} */
async function ask(provider) {
  const [{ username, password }, subscription] =
    provider.type === 'streaming-credentials-provider' ? await provider.subscribe({ onNext() {}, onError() {} }) : [await provider.credentials()]
  subscription?.dispose()
  return username ? { username, password } : { password }
}

/** The client options that these servers need beside their URLs. @param {Settings[]} all @returns {Record<string, unknown>} */
function optionsOf(all) {
  const provider = common('credentialsProvider', all.map((each) => each.provider))
  const login = provider ? { credentials: () => ask(provider) } : {}
  const allTls = all.flatMap(({ tls, sentinel, nodes }) => [tls, sentinel?.tls].filter(Boolean).map((each) => (checkTls(each, nodes), each)))
  if (allTls.length === 0) return login
  const [clientCert, clientKey] = ['cert', 'key'].map((name) => common(`the TLS option ${name}`, allTls.map((tls) => pem(tls[name]))))
  const verifies = allTls.map((tls) => (tls.rejectUnauthorized ?? process.env.NODE_TLS_REJECT_UNAUTHORIZED !== '0') !== false)
  if (!common('rejectUnauthorized', verifies)) return { ...login, clientCert, clientKey, tlsVerify: false }
  const usesSystemCas = !process.env.NODE_EXTRA_CA_CERTS && allTls.every(({ ca }) => !ca)
  const caFile = usesSystemCas ? undefined : [...new Set(allTls.map(({ ca }) => pem(ca) ?? defaultCas()))].join('\n')
  return { ...login, clientCert, clientKey, caFile }
}

module.exports = { common, optionsOf, refuse, unsupported, urlOf }
