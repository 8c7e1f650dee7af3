'use strict'
// Client.fromRedis, and the same code in the drop-in for redlock.
const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { once } = require('node:events')
const { mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { connect, createServer } = require('node:net')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const test = require('node:test')
const { promisify } = require('node:util')
const { Cluster, Redis } = require('ioredis')
const Mock = require('ioredis-mock')
const { createClient, createClientPool, createCluster, createSentinel } = require('redis')
const { Client } = require('../../index.js')
const { Redlock } = require('../../lib/redlock.js')
const { Testbed, package_ } = require('../helpers.js')

const run = promisify(execFile)
const password = 'p/?#@%+&=word'
const withLogin = (url, user = '') => url.replace('//', `//${user}:${encodeURIComponent(password)}@`)
const addressOf = (url) => ({ host: new URL(url).hostname, port: Number(new URL(url).port) })

function emptyTestbed(t) {
  const bed = new Testbed()
  t.after(() => bed.end())
  return bed
}

// A server on which only the user `app` can lock.
async function withUser(bed) {
  const url = await bed.ask('server')
  await bed.redis(0, 'ACL', 'SETUSER', 'app', 'on', `>${password}`, '~*', '&*', '+@all')
  await bed.redis(0, 'ACL', 'SETUSER', 'default', '-@scripting')
  return url
}

async function withTls(bed, t, clients = 'no') {
  const folder = mkdtempSync(join(tmpdir(), 'quorlock-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const [key, cert] = [join(folder, 'key'), join(folder, 'crt')]
  const subject = ['-subj', '/CN=redis', '-addext', 'subjectAltName=IP:127.0.0.1']
  await run('openssl', ['req', '-x509', '-newkey', 'ed25519', '-nodes', ...subject, '-keyout', key, '-out', cert])
  const listener = createServer().listen(0, '127.0.0.1')
  await once(listener, 'listening')
  const { port } = listener.address()
  await once(listener.close(), 'close')
  await bed.ask(`server --tls-port ${port} --tls-cert-file ${cert} --tls-key-file ${key} --tls-ca-cert-file ${cert} --tls-auth-clients ${clients}`)
  return { url: `rediss://127.0.0.1:${port}`, file: cert, tls: { ca: [readFileSync(cert)], cert: readFileSync(cert, 'utf8'), key: readFileSync(key) } }
}

async function sentinels(bed) {
  const url = await bed.ask('sentinels 1')
  return { nodes: [addressOf(url)], name: new URL(url).pathname.slice(1) }
}

async function numericPrimary(bed) {
  const { nodes, name } = await sentinels(bed)
  const sentinel = new Redis({ ...nodes[0], enableReadyCheck: false })
  await sentinel.call('SENTINEL', 'MONITOR', '7000', ...(await sentinel.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', name)), 1)
  sentinel.disconnect()
  return new Redis({ sentinels: nodes, name: '7000', db: 2 })
}

const cluster = (bed) => bed.ask(`cluster 1 --requirepass "${password}"`)
const socketPath = async (bed) => (await bed.ask('unix')).slice('unix://'.length)
const login = { username: 'app', password }

const kinds = {
  'ioredis: a user and a database': async (bed) => new Redis(await withUser(bed), { ...login, db: 3 }),
  'ioredis: a Unix socket': async (bed) => new Redis(await socketPath(bed), { db: 2 }),
  'ioredis: client certificates': (bed, t) => withTls(bed, t, 'yes').then(({ url, tls }) => new Redis({ ...addressOf(url), tls })),
  'ioredis: no verification': async (bed, t) => new Redis((await withTls(bed, t)).url, { tls: { rejectUnauthorized: false } }),
  'ioredis: sentinels': (bed) => sentinels(bed).then(({ nodes, name }) => new Redis({ sentinels: nodes, name, db: 1 })),
  'ioredis: a primary with a numeric name': numericPrimary,
  'ioredis: a cluster': async (bed) => new Cluster([addressOf(await cluster(bed))], { redisOptions: { password } }),
  "ioredis: a password in a cluster node's URL": async (bed) => new Cluster([withLogin(await cluster(bed))]),
  'node-redis: a URL': async (bed) => createClient({ url: `${withLogin(await withUser(bed), 'app')}/3` }),
  'node-redis: options': async (bed) => createClient({ socket: addressOf(await withUser(bed)), ...login, database: 3 }),
  'node-redis: a Unix socket': async (bed) => createClient({ socket: { path: await socketPath(bed) } }),
  'node-redis: client certificates': (bed, t) => withTls(bed, t, 'yes').then(({ url, tls }) => createClient({ url, socket: { tls: true, ...tls } })),
  'node-redis: no verification': async (bed, t) => createClient({ url: (await withTls(bed, t)).url, socket: { rejectUnauthorized: false } }),
  'node-redis: a provider': async (bed) =>
    createClient({ url: await withUser(bed), password: 'unused', credentialsProvider: { type: 'async-credentials-provider', credentials: async () => login } }),
  'node-redis: a streaming provider': async (bed) => {
    const subscribe = async () => [login, { dispose() {} }]
    return createClient({ url: await withUser(bed), credentialsProvider: { type: 'streaming-credentials-provider', subscribe } })
  },
  'node-redis: sentinels': (bed) =>
    sentinels(bed).then(({ nodes, name }) => createSentinel({ sentinelRootNodes: nodes, name, nodeClientOptions: { database: 1 } })),
  'node-redis: a cluster': async (bed) => createCluster({ rootNodes: [{ url: await cluster(bed) }], defaults: { password } }),
}

for (const [kind, create] of Object.entries(kinds)) {
  test(`it locks on the server of ${kind}`, async (t) => {
    const redis = (await create(emptyTestbed(t), t)).on('error', () => {})
    const isIoredis = kind.startsWith('ioredis')
    try {
      if (!isIoredis) await redis.connect()
      const client = Client.fromRedis(redis, { wait: 30_000 })
      assert.equal(await client.withLock('job', () => redis.exists('lock:{job}')), 1)
      await client.close()
      if (isIoredis) assert.equal((await new Redlock([redis]).acquire(['job'], 60_000)).value, await redis.get('job'))
    } finally {
      await (isIoredis ? redis.disconnect() : redis.destroy())
    }
  })
}

test('NODE_EXTRA_CA_CERTS is trusted', async (t) => {
  const { url, file } = await withTls(emptyTestbed(t), t)
  const script = `const redis = new (require('ioredis'))('${url}', { lazyConnect: true })
    require('quorlock').Client.fromRedis(redis).withLock('a', { wait: 0 }, () => 'held').then(console.log, (error) => console.log(error.message))`
  const says = async (env) => (await run(process.execPath, ['-e', script], { cwd: package_, env: { ...process.env, ...env } })).stdout
  assert.equal(await says({ NODE_EXTRA_CA_CERTS: file }), 'held\n')
  assert.match(await says({ NODE_EXTRA_CA_CERTS: undefined }), /certificate/)
})

test('each server of a quorum uses its own password', async (t) => {
  const bed = emptyTestbed(t)
  const clients = []
  for (const i of [0, 1, 2]) clients.push(createClient({ url: await bed.ask(`server --requirepass pw${i}`), password: `pw${i}` }))
  const client = Client.fromRedis(clients, { serverTimeout: 10_000 })
  assert.deepEqual((await client.ping(30_000)).map(({ up }) => up), [true, true, true])
  await client.close()
})

test('options take precedence, and a keyPrefix needs a prefix', async (t) => {
  const bed = emptyTestbed(t)
  const redis = new Redis(await withUser(bed), { lazyConnect: true, keyPrefix: 'shop:', username: 'wrong', password: 'wrong' })
  assert.throws(() => Client.fromRedis(redis), /keyPrefix .* set the option prefix/)
  assert.throws(() => Client.fromRedis(redis, { prefix: 'shop:', exactKeys: true }), /keyPrefix does not apply with exactKeys.*duplicate/)
  await Client.fromRedis(redis.duplicate({ keyPrefix: '' }), { exactKeys: true }).close()
  const client = Client.fromRedis(redis, { prefix: 'shop:lock:', credentials: () => login, caFile: undefined })
  assert.equal(await client.withLock('job', () => bed.redis(0, 'EXISTS', 'shop:lock:{job}')), 1)
  await client.close()
})

test("a password option keeps the client's user", async (t) => {
  const redis = new Redis(await withUser(emptyTestbed(t)), { lazyConnect: true, username: 'app', password: 'old' })
  for (const options of [{ password }, { credentials: () => password }]) {
    const client = Client.fromRedis(redis, { ...options, wait: 30_000 })
    assert.equal(await client.withLock('job', () => 'held'), 'held')
    await client.close()
  }
})

function disconnectAfter(t, redis) {
  t.after(() => redis.disconnect())
  return redis.on('error', () => {})
}

class Tenant extends Redis {
  tenant = ''

  evalsha(sha, count, [key, ...args]) {
    return super.evalsha(sha, count, [this.tenant + key, ...args])
  }

  eval(script, count, [key, ...args]) {
    return super.eval(script, count, [this.tenant + key, ...args])
  }
}

const connectorTo = (place) =>
  class {
    check = () => true
    connect = async () => (this.stream = connect(place))
    disconnect = () => this.stream?.destroy()
  }

test('the drop-in accepts a customized client that uses the same keys', async (t) => {
  const bed = emptyTestbed(t)
  const node = addressOf(await cluster(emptyTestbed(t)))
  const place = addressOf(await bed.ask('server'))
  class Logging extends Redis {
    sendCommand(...args) {
      return super.sendCommand(...args)
    }
  }
  const clients = [
    new Logging({ ...place, keyPrefix: 'shop:', db: 2 }),
    new Redis({ ...place, Connector: connectorTo(place) }),
    new Cluster([node], { redisOptions: { password }, natMap: { '10.0.0.1:1': place } }),
  ]
  for (const redis of clients.map((each) => disconnectAfter(t, each))) {
    const redlock = new Redlock([redis], { retryCount: 150 })
    assert.equal((await redlock.acquire(['job'], 60_000)).value, await redis.get('job'))
    assert.equal(await redlock.using([Buffer.from('other')], 60_000, () => redis.exists('other')), 1)
    assert.deepEqual(await redis.keys('*probe*'), [])
  }
})

test('the drop-in refuses a client as soon as it uses other keys', async (t) => {
  const bed = emptyTestbed(t)
  const urls = [await bed.ask('server'), await bed.ask('server'), await bed.ask('server')]
  const clients = urls.map((url) => disconnectAfter(t, new Tenant(url)))
  const redlock = new Redlock(clients, { retryCount: 150 })
  assert.ok(await redlock.acquire(['shared'], 60_000))
  clients[2].tenant = 'acme:'
  await assert.rejects(redlock.acquire(['job'], 60_000), /Tenant overrides eval and quorlock cannot find a key/)
  const patched = disconnectAfter(t, new Redis(urls[0]))
  patched.evalsha = (sha, count, [key, ...args]) => Redis.prototype.evalsha.call(patched, sha, count, [`acme:${key}`, ...args])
  await assert.rejects(new Redlock([patched]).acquire(['job'], 60_000), /its evalsha is replaced and quorlock cannot find a key/)
  assert.equal(await clients[0].exists('job'), 0)

  await Promise.all([new Promise((resolve) => clients[2].once('close', resolve)), bed.ask('kill 2')])
  assert.ok(await redlock.acquire(['with one server down'], 60_000))
})

test('the drop-in does not contact the server in the options of a fake or a tunnel', async (t) => {
  const bed = emptyTestbed(t)
  const [place, other] = [addressOf(await bed.ask('server')), addressOf(await bed.ask('server'))]
  class Fake extends Redis {
    async sendCommand() {
      return 'OK'
    }
  }
  for (const redis of [new Fake({ ...place, lazyConnect: true }), new Redis({ ...place, Connector: connectorTo(other) })]) {
    await assert.rejects(new Redlock([disconnectAfter(t, redis)]).acquire(['job'], 60_000), /does not connect to the address in its options/)
  }
  assert.equal(await bed.ask('clients 0'), '0')
})

test('a client that would lock elsewhere is refused by name', async (t) => {
  const bed = emptyTestbed(t)
  const place = addressOf(await bed.ask('server'))
  const lazy = { ...place, lazyConnect: true, password: 's3cret' }
  class Prefixed extends Redis {
    sendCommand() {}
  }
  const customized = {
    'Prefixed overrides sendCommand': new Prefixed(lazy),
    Connector: new Redis({ ...lazy, Connector: class {} }),
    natMap: new Cluster([place], { lazyConnect: true, natMap: { 'a:1': place } }),
  }
  const ofIoredis = {
    'it is a mock': new Mock(place),
    pfx: new Redis({ ...lazy, tls: { pfx: 's3cret' } }),
    servername: new Redis({ ...lazy, tls: { servername: 'other' } }),
    checkServerIdentity: new Redis({ ...lazy, tls: { checkServerIdentity: (_host, _certificate) => undefined } }),
    'tls must be on for both': new Redis({ ...lazy, sentinels: [place], name: 'main', sentinelTLS: {} }),
  }
  const others = {
    nodeAddressMap: createCluster({ rootNodes: [{ socket: place }], nodeAddressMap: {} }),
    'hides its settings': createClientPool({ socket: place }),
    'must be a client of ioredis or node-redis': 'redis://:s3cret@127.0.0.1',
  }
  const naming = (why) => (error) => error.code === 'QUORLOCK_INVALID' && error.message.includes(why) && !error.message.includes('s3cret')
  for (const [why, redis] of Object.entries({ ...customized, ...ofIoredis, ...others })) assert.throws(() => Client.fromRedis(redis), naming(why), why)
  for (const [why, redis] of Object.entries(ofIoredis)) assert.throws(() => new Redlock([redis]), naming(why), why)
  assert.ok(Client.fromRedis(new (class extends Redis {})(lazy)), 'a subclass that changes nothing is accepted')
  assert.equal(await bed.ask('clients 0'), '0')
})
