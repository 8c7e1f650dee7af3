'use strict'
// Valid and invalid values for URLs, certificates and keys.
const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const { mkdtempSync, readFileSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const test = require('node:test')
const { inspect } = require('node:util')
const { Client, QuorlockError } = require('../index.js')
const { connect, testbed } = require('./helpers.js')

const key = '-----BEGIN PRIVATE KEY-----\ns3cret\n-----END PRIVATE KEY-----\n'

function refused(...args) {
  try {
    new Client(...args)
  } catch (error) {
    assert.ok(error instanceof QuorlockError && error.code === 'QUORLOCK_INVALID', error.stack)
    assert.ok(!`${error.stack} ${inspect(error)} ${JSON.stringify(error)}`.includes('s3cret'), error.message)
    return error.message
  }
  assert.fail(`${inspect(args)} was accepted`)
}

test('a URL may be an object, or have surrounding whitespace', async (t) => {
  const bed = await testbed(t, 1, '--requirepass', 's3/cr#et')
  const url = new URL(bed.urls[0])
  url.password = 's3/cr#et' // The setter escapes it.
  for (const given of [url, [url], ` ${url.href}\n`, `${url.href}?family=0`]) {
    const client = connect(t, given)
    assert.equal(await (await client.acquire('job')).release(), true)
  }
})

test('an invalid URL is explained without being shown', () => {
  for (const [given, expected] of [
    ['redis://default:57#s3cret@127.0.0.1:6379', /%23/],
    [new URL('redis://default:57#s3cret@127.0.0.1:6379'), /%23/],
    ['cache:6380,password=s3cret,ssl=True', /write rediss:\/\/:PASSWORD@cache:6380/],
    ['rediss://:s3cret@h?ssl_cert_reqs=optional', /ssl_cert_reqs/],
    [['redis://h', 's3cret'], /^urls\[1\] = /],
    [Buffer.from('redis://:s3cret@h'), /^urls = \(not shown: object\)/],
    [() => 's3cret', /^urls = \(not shown: function\)/],
    [undefined, /^urls = undefined: /],
  ]) {
    assert.match(refused(given), expected)
  }
})

test('certificates, keys and unknown options are not shown', () => {
  for (const name of ['caFile', 'clientCert', 'clientKey']) {
    for (const value of [key, Buffer.from(key), 's3cret', { key }, [key], 5, 's3cret\ud800']) {
      assert.match(refused('rediss://127.0.0.1:1', { [name]: value }), new RegExp(`^${name.replace(/[A-Z]/, '.?$&')} = `, 'i'))
    }
  }
  assert.match(refused('redis://h', { pass: 's3cret' }), /^pass = .*not an option/)
  assert.match(refused('redis://h', 's3cret'), /^options = /)
})

test('a certificate may be given as its bytes', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'quorlock-tls-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const [cert, key] = ['cert', 'key'].map((name) => join(folder, `${name}.pem`))
  const ec = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
  execFileSync('openssl', ['req', '-x509', ...ec, '-subj', '/CN=redis', '-keyout', key, '-out', cert], { stdio: 'ignore' })
  const tls = ['--tls-cert-file', cert, '--tls-key-file', key, '--tls-ca-cert-file', cert, '--tls-port']
  const free = await new Promise((resolve) => {
    const listener = require('node:net').createServer().listen(0, '127.0.0.1', () => {
      const { port } = listener.address()
      listener.close(() => resolve(port))
    })
  })
  await testbed(t, 1, ...tls, free)
  const options = { caFile: readFileSync(cert), clientCert: readFileSync(cert), clientKey: readFileSync(key, 'utf8') }
  const client = connect(t, `rediss://127.0.0.1:${free}`, { ...options, serverTimeout: 2_000 })
  assert.equal(await (await client.acquire('job')).release(), true)
})
