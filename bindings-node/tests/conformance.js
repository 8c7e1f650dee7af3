'use strict'
// Runs the scenarios of ../../tests/conformance (see its README.md). Several test files share them, because the timeout applies to each file.
const assert = require('node:assert/strict')
const { readdirSync, readFileSync } = require('node:fs')
const { join } = require('node:path')
const test = require('node:test')
const { inspect } = require('node:util')
const { Client, Lease, QuorlockError } = require('../index.js')
const { AtomicSteps, Committed } = require('./atomic_steps.js')
const { GetOrRunSteps } = require('./get_or_run_steps.js')
const { Testbed, sleep } = require('./helpers.js')
const { ScheduledSteps } = require('./scheduled_steps.js')
const { UsesSteps } = require('./uses_steps.js')

const folder = join(__dirname, '..', '..', 'tests', 'conformance')
const options = {
  ttl: ['ttl', Number],
  server_timeout: ['serverTimeout', Number],
  claim_window: ['claimWindow', Number],
  max_ttl: ['maxTtl', Number],
  keep_fence: ['keepFence', Number],
  restart_guard: ['restartGuard', (value) => value === 'on'],
  confirm_replicas: ['confirmReplicas', Number],
  wait: ['wait', (value) => (value === 'forever' ? Infinity : Number(value))],
  max_hold: ['maxHold', Number],
  renew: ['renew', (value) => value === 'on'],
  within: ['within', String],
  drift: ['drift', Number],
  prefix: ['prefix', String],
  label: ['label', String],
  exact_keys: ['exactKeys', (value) => value === 'on'],
  username: ['username', String],
  password_option: ['password', String],
  password_file: ['passwordFile', String],
  credentials: ['credentials', (file) => async () => ({ username: 'app', password: readFileSync(file, 'utf8') })],
  timeout: ['timeout', Number],
  limit: ['limit', Number],
  per: ['per', Number],
  burst: ['burst', Number],
  batch: ['batch', Number],
  n: ['n', Number],
  drain: ['drain', Number],
  permits: ['permits', Number],
  lock_delay: ['lockDelay', Number],
  keep: ['keep', Number],
  retry_after: ['retryAfter', Number],
  at_least_for: ['atLeastFor', Number],
  max_attempts: ['maxAttempts', Number],
  strict: ['strict', (value) => value === 'on'],
  each: ['each', Number],
  every: ['every', Number],
  cron: ['cron', String],
  tz: ['tz', String],
  at: ['at', (seconds) => new Date(seconds * 1000)],
  overlap: ['overlap', String],
  again: ['again', (value) => value === 'on'],
}

function words(text) {
  const found = text.match(/(?:"(?:[^"\\]|\\.)*"(?:\*\d+)?|[^\s"])+/g) ?? []
  return found.map((word) =>
    word.replace(/"((?:[^"\\]|\\.)*)"(?:\*(\d+))?/g, (_, inside, times = 1) => inside.replace(/\\(.)/g, '$1').repeat(times)),
  )
}

function pairs(list) {
  return list.map((word) => [word.slice(0, word.indexOf('=')), word.slice(word.indexOf('=') + 1)])
}

function given(list) {
  return Object.fromEntries(pairs(list).map(([name, value]) => [options[name][0], options[name][1](value)]))
}

// Option names are in camel case here: `max_hold` is `maxHold`.
const plain = (text) => text.replaceAll('_', '').toLowerCase()

const inRange = (number, range) => {
  const [low, high] = range.split('..').map(Number)
  return number >= low && number <= high
}

class Scenario {
  uses = new UsesSteps()
  scheduled = new ScheduledSteps()
  getOrRun = new GetOrRunSteps()
  proxies = []
  variables = {}
  clients = {}
  leases = {}
  replaced = []
  jobs = {}

  constructor(bed) {
    this.bed = bed
    this.atomic = new AtomicSteps(bed)
  }

  async end() {
    await Promise.all(Object.values(this.clients).map((client) => client.close()))
    await this.bed.end()
  }

  async line(line) {
    const [command, expectation] = line.includes(' -> ') ? line.split(/\s+->\s+(.*)/s) : [line]
    const [first, ...rest] = words(command)
    switch (first) {
      case '&':
        this.jobs[rest[0]] = { done: false }
        this.jobs[rest[0]].result = this.step(command.trim().split(/\s+/).slice(2).join(' ')).finally(() => (this.jobs[rest[0]].done = true))
        return
      case 'join':
        return this.check(await this.jobs[rest[0]].result, expectation)
      case 'running':
        return assert.equal(this.jobs[rest[0]].done, false, 'the job has ended')
      case 'pause':
        return sleep(Number(rest[0]))
      case 'until': {
        const step = command.trim().split(/\s+/).slice(2).join(' ')
        const end = performance.now() + Number(rest[0])
        for (;;) {
          try {
            return await this.line(`${step} -> ${expectation}`)
          } catch (error) {
            if (performance.now() > end) throw error
          }
          await sleep(10)
        }
      }
    }
    if (first !== 'client' && first.split('.')[0].length > 1) return this.testbed(command.trim(), expectation)
    return this.check(await this.step(command), expectation)
  }

  filled(text) {
    return text.replace(/\$([A-Z][A-Z0-9]*)/g, (whole, name) => this.variables[name] ?? whole)
  }

  async testbed(command, expectation) {
    const answer = await this.bed.answer(this.filled(command))
    if (expectation?.startsWith('error ')) {
      return assert.ok(answer.startsWith('error') && answer.includes(this.filled(expectation.slice(6))), answer)
    }
    assert.match(answer, /^ok/)
    const rest = answer.slice(3)
    if (/^(servers|sentinels|cluster) /.test(command)) this.bed.urls = rest.split(' ')
    if (command.startsWith('proxy ')) this.proxies.push(rest)
    if (expectation === undefined) return
    if (/^\d+\.\.\d+$/.test(expectation)) assert.ok(/^\d+$/.test(rest) && inRange(Number(rest), expectation), rest)
    else if (expectation.startsWith('store ')) this.variables[expectation.slice(6)] = rest
    else assert.equal(rest, this.filled(expectation))
  }

  client(actor, list = []) {
    let urls = this.bed.urls
    const given_ = Object.fromEntries(pairs(list))
    if (given_.servers) urls = given_.servers.split(',').map((i) => urls[i])
    if (given_.proxies) urls = given_.proxies.split(',').map((i) => this.proxies[i])
    const { user = '', password, db } = given_
    if (password) urls = urls.map((url) => url.replace('//', `//${user}:${password}@`))
    if (db) urls = urls.map((url) => `${url}/${db}`)
    const own = list.filter((word) => !/^(servers|proxies|user|password|db)=/.test(word))
    return (this.clients[actor] = new Client(urls, given(own)))
  }

  // Runs a step. Returns its result or error, the name of its slot, and its duration.
  async step(text) {
    const [slot, verb, ...rest] = words(this.filled(text))
    const start = performance.now()
    try {
      const value = slot === 'client' ? this.client(verb, rest) && 'ok' : await this.call(slot, verb, rest)
      const took = performance.now() - start
      return { value: this.kept(slot, value), slot, took }
    } catch (error) {
      return { error, slot, took: performance.now() - start }
    }
  }

  // Stores a granted lease, and returns the step's result as the scenario spells it.
  kept(slot, value) {
    if (value === null) return 'none'
    if (!(value instanceof Lease)) return value
    if (this.leases[slot]) this.replaced.push(this.leases[slot])
    this.leases[slot] = value
    return 'held'
  }

  lockOptions(list) {
    const options = given(list)
    return options.within ? { ...options, within: this.leases[options.within] } : options
  }

  async call(slot, verb, rest) {
    const actor = slot[0]
    const client = this.clients[actor] ?? this.client(actor)
    if (this.atomic.has(verb)) return this.atomic.call(actor, client, verb, rest)
    if (this.uses.has(verb)) return this.uses.call(actor, client, verb, rest, given)
    if (this.scheduled.has(verb)) return this.scheduled.call(actor, client, verb, rest[0], this.lockOptions(rest.slice(1)))
    if (this.getOrRun.has(verb)) return this.getOrRun.call(client, verb, rest, (list) => this.lockOptions(list))
    const lease = this.leases[slot]
    switch (verb) {
      case 'acquire':
      case 'try': {
        const shared = rest.filter((word) => /^(permits|n|rw)=/.test(word))
        const options = this.lockOptions(rest.slice(1).filter((word) => !shared.includes(word)))
        const way = verb === 'try' ? 'tryAcquire' : 'acquire'
        if (shared.length === 0) return await client[way](rest[0], options)
        const { rw, permits, n } = Object.fromEntries(pairs(shared))
        const taking = n && { n: Number(n) }
        const lock = rw ? client.rwLock(rest[0])[rw] : client.semaphore(rest[0], Number(permits), taking)
        return await lock[way](options)
      }
      case 'acquire-all':
        return await client.acquireAll(rest[0].split(','), this.lockOptions(rest.slice(1)))
      case 'try-all':
        return await client.tryAcquireAll(rest[0].split(','), this.lockOptions(rest.slice(1)))
      case 'release':
        return `${await lease.release()}`
      case 'extend':
        return await lease.extend(given(rest).ttl)
      case 'confirm':
        return (await lease.confirm()) ?? 'ok'
      case 'ensure':
        return lease.ensureHeld() ?? 'ok'
      case 'held':
        return `${lease.held}`
      case 'remaining':
        return lease.remaining
      case 'fence':
        return 'fence'
      case 'name':
        return lease.name
      case 'names':
        return lease.names.join(',')
      case 'downgrade':
        return await lease.downgrade()
      case 'lost':
        return lease.lostReason ?? 'none'
      case 'await-lost': {
        const { signal } = lease
        const lost = new Promise((resolve) => (signal.aborted ? resolve() : signal.addEventListener('abort', resolve)))
        await Promise.race([lost, sleep(Number(rest[0]))])
        return signal.aborted ? lease.lostReason : 'none'
      }
      case 'await-wanted': {
        const { wanted } = lease
        await sleep(Number(rest[0]), undefined, { signal: wanted }).catch(() => {})
        if (wanted.reason instanceof QuorlockError) throw wanted.reason
        return `${wanted.aborted}`
      }
      case 'inspect': {
        const [name, field] = rest
        const lock = await client.inspect(name)
        if (field === 'language') return lock.holder?.language ? 'known' : 'none'
        if (field === 'label') return lock.holder?.label ?? 'none'
        if (field === 'fence') return { fence: lock.fence }
        return field === 'remaining' ? lock.remaining : `${lock[field]}`
      }
      case 'break':
        return { fence: await client.breakLock(rest[0]) }
      case 'export':
        return await lease.export()
      case 'adopt':
        return await client.adopt(rest[0])
      case 'rate': {
        const [way, name, ...list] = rest
        const isPlus = (word) => word.startsWith('plus=')
        const { n = 1, wait, each, ...rate } = given(list.filter((word) => !isPlus(word)))
        let limit = client.rateLimit(name, rate)
        for (const [, other] of pairs(list.filter(isPlus))) {
          const [name, tokens] = other.split(':')
          limit = limit.plus(client.rateLimit(name, { limit: Number(tokens), per: rate.per }), each)
        }
        if (way === 'reset') return (await limit.reset()) ?? 'ok'
        if (way === 'give-back') return (await limit.giveBack(n)) ?? 'ok'
        const said = await { take: () => limit.take(n), acquire: () => limit.acquire(n, { wait }), peek: () => limit.peek() }[way]()
        return `${said.allowed ? 'allowed' : 'refused'},${said.remaining}`
      }
      case 'ping':
        return `up=${(await client.ping(given(rest).timeout ?? 1_000)).filter(({ up }) => up).length}`
      case 'close':
        return (await client.close(given(rest))) ?? 'ok'
    }
    assert.fail(`no such step: ${verb}`)
  }

  check({ value, error, slot, took }, expectation) {
    if (expectation === undefined) {
      if (error) throw error
      return assert.notEqual(value, 'none')
    }
    if (expectation.startsWith('store ')) {
      if (error) throw error
      this.variables[expectation.slice(6)] = value
      return
    }
    let parts = words(expectation)
    const fence = () => error?.currentFence ?? value?.fence ?? this.leases[slot].fence
    if (value === 'fence' || value?.fence) {
      assert.equal(error, undefined)
    } else {
      const [first] = parts
      parts = parts.slice(1)
      if (error) assert.equal(error.kind, first, error.stack)
      else if (typeof value === 'number') assert.ok(inRange(value, first), `${value}`)
      else assert.equal(value instanceof Committed ? value.read : value, first)
    }
    for (const part of parts) {
      const [, name, compare, expected] = part.match(/^(\w+)([=>])(.*)$/s)
      const all = () => [`${error}`, error.stack, inspect(error), JSON.stringify(error)].join('\n')
      if (name === 'fence' && compare === '>') assert.ok(fence() > this.variables[expected], `${fence()}`)
      else if (name === 'fence' && /^\d+$/.test(expected)) assert.equal(`${fence()}`, expected)
      else if (name === 'fence') assert.equal(fence(), (this.variables[expected] ??= fence()))
      else if (name === 'in') assert.ok(inRange(took, expected), `${took} ms`)
      else if (name === 'text') assert.ok(plain(error.message).includes(plain(expected)), error.message)
      else if (name === 'hides') assert.ok(!all().includes(expected), all())
      else if (name === 'outcome') assert.equal(error.outcome, expected)
      else if (name === 'attempts') assert.equal(`${(error ?? value).attempts}`, expected)
      else if (name === 'servers') assert.equal(`${error.servers.length}`, expected)
      else if (name === 'cause') assert.ok(error.servers.some(({ cause }) => cause.includes(expected)), inspect(error.servers))
      else assert.fail(`no such expectation: ${part}`)
    }
  }
}

const linesOf = (file) => readFileSync(join(folder, file), 'utf8').split('\n')
// Node.js has no reentrant locks.
const applies = (file) => !linesOf(file).some((line) => line.includes('reentrant=on'))
const files = readdirSync(folder).filter((name) => name.endsWith('.scenario') && applies(name)).sort()
const notOnACluster = linesOf('not_on_a_cluster.txt').map((line) => `${line.split(' ')[0]}.scenario`)
const onACluster = files.filter((file) => linesOf(file).includes('servers 1') && !notOnACluster.includes(file))

// The scenarios mostly wait, so test-node-fast runs several at a time. Bun, Deno and emulators run this file too, one scenario at a time.
function runAll() {
  test('there are scenarios', () => assert.ok(files.length > onACluster.length))
  const declareAll = () => files.forEach((file) => test(file, () => run(file, new Testbed())))
  const concurrency = Number(process.env.CONCURRENT_SCENARIOS ?? 1)
  if (concurrency > 1) test.describe('scenarios', { concurrency }, declareAll)
  else declareAll()
}

function runOnACluster() {
  test('there are scenarios', () => assert.ok(onACluster.length > 0))
  for (const file of onACluster) test(`${file} on a cluster`, () => run(file, new Testbed('cluster')))
}

function runOnOtherBackends() {
  const on = (store) => async (t) => {
    const bed = new Testbed(store)
    t.after(() => bed.end())
    const lent = { answer: (line) => bed.answer(line), ask: (line) => bed.ask(line), end() {} }
    const exclusions = linesOf('not_on_stores.txt').map((line) => line.split(/ +/))
    const excluded = exclusions.filter(([, stores]) => stores === 'all' || stores?.includes(store)).map(([name]) => `${name}.scenario`)
    for (const file of files.filter((file) => !excluded.includes(file))) {
      await t.test(file, () => run(file, lent))
    }
  }
  test('on other backends', { concurrency: true }, (t) => Promise.all(['postgresql', 'etcd', 'mysql', 'zookeeper'].map((store) => t.test(store, on(store)))))
}

async function run(file, bed) {
  const scenario = new Scenario(bed)
  try {
    for (const [i, line] of linesOf(file).entries()) {
      if (line.trim() === '' || line.startsWith('#')) continue
      await scenario.line(line).catch((error) => {
        throw new Error(`${file}:${i + 1}: ${line}: ${error.message}`, { cause: error })
      })
    }
  } finally {
    // Deno's node:test does not run `t.after` at the end of each test.
    await scenario.end()
  }
}

module.exports = { runAll, runOnACluster, runOnOtherBackends }
