'use strict'
// The ends of things: of the process, of worker threads, of leases that were forgotten.
const assert = require('node:assert/strict')
const { spawn, spawnSync } = require('node:child_process')
const diagnostics = require('node:diagnostics_channel')
const { EventEmitter, once } = require('node:events')
const { mkdtempSync, rmSync, writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { dirname, join } = require('node:path')
const test = require('node:test')
const { Worker } = require('node:worker_threads')
const { Child, connect, fails, package_, sleep, testbed, until, within } = require('./helpers.js')

// What a program holds is within its reach: a lease that is not may be collected before the end.
const ends = {
  'a release': async (connect) => {
    const client = connect()
    await (await client.acquire('mine')).release()
    console.log('end')
  },
  'an acquire': async (connect) => {
    global.lease = await connect().acquire('mine')
    console.log('end')
  },
  'a lease with a signal that has listeners': async (connect) => {
    global.lease = await connect().acquire('mine')
    global.lease.signal.addEventListener('abort', () => console.log('lost'))
    console.log('end')
  },
  'Busy': async (connect) => {
    const client = connect()
    await client.acquire('held', { wait: 0 }).catch((error) => console.log(error.code))
    await client.acquire('held', { wait: 100 }).catch((error) => console.log(error.code))
    console.log('end')
  },
  'a waited acquire': async (connect) => {
    const [a, b] = [connect(), connect()]
    const lease = await a.acquire('mine')
    setTimeout(() => lease.release(), 100)
    global.lease = await b.acquire('mine')
    console.log('end')
  },
  'Lost': async (connect) => {
    global.lease = await connect().acquire('mine', { ttl: 800, renew: false })
    const timer = setTimeout(() => {}, 60_000) // a signal keeps no process alive
    global.lease.signal.addEventListener('abort', () => {
      clearTimeout(timer)
      console.log('end')
    })
  },
  'an import alone': async () => console.log('end'),
}
for (const [what, script] of Object.entries(ends)) {
  test(`o42_the_process_ends_after ${what}`, async (t) => {
    const bed = await testbed(t)
    await connect(t, bed.urls).acquire('held')
    const child = new Child(t, bed.urls[0], script)
    await child.line('end')
    const ended = performance.now()
    // Its end may be noticed before its last line is.
    within((await child.end()).at - ended, -1_000, 1_000)
    assert.equal(await bed.redis(0, 'EXISTS', 'lock:{mine}'), 0, 'what it held is released')
  })
}

// `node --watch`, systemd and Kubernetes end a program so.
for (const optIn of ['none', 'call', 'environment']) {
  test(`a signal releases only after an opt-in: ${optIn}`, async (t) => {
    const bed = await testbed(t)
    for (const [signal, handles] of [['SIGTERM', false], ['SIGINT', false], ['SIGHUP', false], ['SIGTERM', true]]) {
      const name = `${signal} ${handles}`
      // The listener hides from listenerCount, as that of tsx does, and outlasts the time that the opt-in leaves a process.
      const program = `
        ${handles ? "process.on('SIGTERM', () => setTimeout(process.exit, 700, 7)); process.listenerCount = () => 0" : ''}
        const { Client, releaseOnSignal } = require(${JSON.stringify(package_)})
        ${optIn === 'call' ? 'releaseOnSignal()' : ''}
        new Client('${bed.urls[0]}').acquire('${name}').then((lease) => { globalThis.lease = lease; console.log('held') })
        setInterval(() => {}, 1_000)`
      const env = { ...process.env, QUORLOCK_RELEASE_ON_SIGNAL: optIn === 'environment' ? '1' : '' }
      const child = spawn(process.execPath, ['-e', program], { env, stdio: ['ignore', 'pipe', 'inherit'] })
      await once(child.stdout, 'data')
      child.kill(signal)
      assert.deepEqual(await once(child, 'exit'), handles ? [7, null] : [null, signal])
      const [least, most] = handles ? [-2, -2] : optIn === 'none' ? [10_000, 30_000] : [-2, 600]
      within(await bed.redis(0, 'PTTL', `lock:{${name}}`), least, most)
    }
  })
}

test('the dispositions of signals stay as they are', async (t) => {
  const bed = await testbed(t)
  const program = `
    const dispositions = () => require('node:fs').readFileSync('/proc/self/status', 'utf8').match(/^Sig(Cgt|Ign).*/gm)
    const before = dispositions()
    new (require(${JSON.stringify(package_)}).Client)('${bed.urls[0]}').withLock('job', () => require('node:assert').deepEqual(dispositions(), before))`
  const { status, stderr } = spawnSync(process.execPath, ['-e', program], { encoding: 'utf8', timeout: 20_000 })
  assert.equal(status, 0, stderr)
})

for (const end of ['', 'process.exit()']) {
  for (const where of ['the main thread', 'a worker thread']) {
    test(`${where} releases after its exit listeners, with the lock delay: ${end || 'last line'}`, async (t) => {
      const bed = await testbed(t)
      const leader = `
        const client = new (require(${JSON.stringify(package_)}).Client)('${bed.urls[0]}', { serverTimeout: 400 })
        client.election('job', { ttl: 600_000, lockDelay: 60_000 }).campaign().then((lease) => {
          process.on('exit', () => require('node:fs').writeSync(1, 'held ' + lease.held))
          ${end}
        })`
      const program = where === 'the main thread' ? leader : `new (require('node:worker_threads').Worker)(${JSON.stringify(leader)}, { eval: true })`
      const { stdout, stderr } = spawnSync(process.execPath, ['-e', program], { encoding: 'utf8', timeout: 20_000 })
      assert.equal(stdout, 'held true', stderr)
      within(await bed.redis(0, 'PTTL', 'lock:{job}'), 30_000, 60_000)
    })
  }
}

test('the lease of a worker thread that the exit cuts short is left to its TTL', async (t) => {
  const bed = await testbed(t)
  const main = async (connect, worker, url) => {
    global.lease = await connect().acquire('main')
    const workerData = { url, name: 'job', ttl: 60_000, hold: true }
    new (require('node:worker_threads').Worker)(worker, { eval: true, workerData }).once('message', () => process.exit())
  }
  await new Child(t, bed.urls[0], main, { args: [worker, bed.urls[0]] }).end()
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{main}'), 0)
  within(await bed.redis(0, 'PTTL', 'lock:{job}'), 30_000, 60_000)
})

test('a job that closing waits for may take other locks', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const events = new EventEmitter()
  const job = client.withLock('order', async (lease) => {
    events.emit('begun')
    await once(events, 'closing')
    const [stock] = await Promise.all([sleep(1).then(() => client.withLock('stock', () => 'taken')), lease.confirm()])
    const mail = await client.runOnce('mail', { keep: 1_000 }, () => 'sent')
    return [stock, String(mail), await (await client.tryAcquire('free')).release()]
  })
  await once(events, 'begun')
  const closing = client.close({ drain: 20_000 })
  await fails(client.acquire('new'), 'QUORLOCK_CLOSED')
  events.emit('closing')
  assert.deepEqual(await job, ['taken', 'sent', true])
  await fails(client.acquire('new'), 'QUORLOCK_CLOSED')
  await closing
})

test('o42_the_process_ends_under the test runner', async (t) => {
  const [bed, file] = [await testbed(t), join(mkdtempSync(join(tmpdir(), 'quorlock-')), 'user.test.js')]
  t.after(() => rmSync(dirname(file), { recursive: true }))
  writeFileSync(
    file,
    `const { Client } = require(${JSON.stringify(package_)})
    require('node:test')('it leaves a lease and a client behind', async () => {
      global.lease = await new Client('${bed.urls[0]}', { serverTimeout: 400 }).acquire('mine')
    })`,
  )
  const { NODE_TEST_CONTEXT, ...env } = process.env // which would make it a part of this run
  const { status, stdout } = spawnSync(process.execPath, ['--test', file], { env, encoding: 'utf8', timeout: 20_000 })
  assert.equal(status, 0, stdout)
  assert.match(stdout, /pass 1/)
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{mine}'), 0)
})

test('a call that somebody waits for keeps the process alive', async (t) => {
  const bed = await testbed(t)
  const lease = await connect(t, bed.urls).acquire('job')
  const child = new Child(t, bed.urls[0], async (connect) => {
    console.log('waiting')
    await connect().acquire('job')
    console.log('acquired')
  })
  await child.line('waiting')
  await sleep(500)
  await lease.release()
  await child.line('acquired')
  await child.end()
})

for (const [what, code, end] of [
  ['process.exit()', 3, () => process.exit(3)],
  ['an uncaught error', 1, () => { throw new Error('uncaught') }],
  ['an exit handler that was there before and exits itself', 3, () => process.prependListener('exit', () => process.exit()).exit(3)],
  ['an exit handler that was there before and throws', 3, () => {
    process.prependListener('exit', () => { throw new Error('cannot clean up') })
    process.exit(3)
  }],
]) {
  test(`what is held is released after ${what}`, async (t) => {
    const bed = await testbed(t)
    const script = `async (connect) => {
      global.lease = await connect().acquire('job')
      console.log('held')
      setTimeout(${end}, 50)
    }`
    const child = new Child(t, bed.urls[0], script)
    await child.line('held')
    await child.end(code)
    assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job}'), 0)
  })
}

test('a lease that was forgotten is renewed until the process exits', async (t) => {
  const bed = await testbed(t)
  const forgetful = async (connect) => {
    require('node:diagnostics_channel').subscribe('quorlock:warn', (event) => console.log('warn', JSON.stringify(event)))
    const client = connect()
    const forget = async () => (await client.acquire('job', { ttl: 1_500 })).fence
    await forget()
    console.log('held')
    process.stdin.on('data', () => process.exit())
    setInterval(() => global.gc(), 20)
  }
  const child = new Child(t, bed.urls[0], forgetful, { flags: ['--expose-gc'] })
  await child.line('held')
  const token = await bed.redis(0, 'GET', 'lock:{job}')
  const event = JSON.parse((await child.line('warn')).slice(5))
  assert.deepEqual([event.level, event.name], ['warn', 'job'])
  assert.ok(!JSON.stringify(event).includes(token))
  const expiry = () => bed.redis(0, 'PEXPIRETIME', 'lock:{job}')
  const first = await expiry()
  await until(async () => (await expiry()) > first + 1_500)
  assert.equal(await bed.redis(0, 'GET', 'lock:{job}'), token)
  child.process.stdin.write('exit\n')
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{job}')) === 0)
})

test('a lock that comes when a race with a timer is lost stays held, and the warning says how to free it', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const lease = await client.acquire('job')
  const racing = async (connect) => {
    require('node:diagnostics_channel').subscribe('quorlock:warn', (event) => console.log('warn', event.name, event.message))
    const client = connect()
    const timer = new Promise((resolve) => setImmediate(resolve, 'late'))
    console.log('race', await Promise.race([client.acquire('job', { ttl: 1_500 }), timer]))
    process.stdin.resume() // until the test ends it
    setInterval(() => global.gc(), 20)
  }
  const child = new Child(t, bed.urls[0], racing, { flags: ['--expose-gc'] })
  assert.equal(await child.line('race'), 'race late')
  await until(async () => (await client.inspect('job')).waiters === 1)
  await lease.release()
  assert.match(await child.line('warn'), /^warn job .*`quorlock break`/)
  assert.equal(await client.tryAcquire('job'), null)
})

test('the signal of a lease that was forgotten aborts only at its loss', async (t) => {
  const bed = await testbed(t)
  const forgetful = async (connect) => {
    const client = connect()
    const forget = async () => {
      const { signal } = await client.acquire('job', { ttl: 1_500 })
      signal.addEventListener('abort', () => console.log('lost', signal.reason.code, signal.reason.message))
    }
    require('node:diagnostics_channel').subscribe('quorlock:warn', (event) => console.log('warn', event.message))
    await forget()
    setInterval(() => global.gc(), 20)
  }
  const child = new Child(t, bed.urls[0], forgetful, { flags: ['--expose-gc'] })
  await child.line('warn a lease was dropped')
  await bed.redis(0, 'SET', 'lock:{job}', 'another')
  assert.match(await child.line('lost'), /^lost QUORLOCK_LOST .*taken by another client/)
})

test('events go to diagnostics_channel', async (t) => {
  const bed = await testbed(t)
  const seen = []
  const see = (event, channel) => seen.push([channel, event])
  diagnostics.subscribe('quorlock:warn', see)
  t.after(() => diagnostics.unsubscribe('quorlock:warn', see))
  const lease = await connect(t, bed.urls).acquire('job', { ttl: 800, renew: false })
  const [channel, event] = await until(() => seen.find(([, event]) => event.name === 'job'))
  assert.deepEqual([channel, event.level, typeof event.message], ['quorlock:warn', 'warn', 'string'])
  assert.equal(lease.held, false)
})

test('a package that is loaded again and again, as development servers do, leaves nothing behind', async (t) => {
  const bed = await testbed(t)
  const connections = async () => (await bed.redis(0, 'CLIENT', 'LIST')).trim().split('\n').length
  const server = async (_connect, url, package_) => {
    const { subscribe } = require('node:diagnostics_channel')
    const released = []
    subscribe('quorlock:debug', ({ name, message }) => message === 'released' && released.push(name))
    const listeners = process.listenerCount('exit')
    const load = async (i) => {
      // Some keep the libraries.
      for (const file in require.cache) if (i % 2 || !file.endsWith('.node')) delete require.cache[file]
      const client = new (require(package_).Client)(url)
      await client.withLock(`page ${i}`, () => {})
      return client
    }
    for (let i = 0; i < 30; i++) await load(i)
    const client = await load(30)
    while (released.at(-1) !== 'page 30') await new Promise(setImmediate)
    await new Promise(setImmediate)
    console.log('loaded', process.listenerCount('exit') - listeners, released.length)
    const timer = setInterval(() => global.gc(), 20)
    process.stdin.once('data', async () => {
      clearInterval(timer)
      global.lease = await client.acquire('held')
      process.exit()
    })
  }
  const before = await connections()
  const child = new Child(t, bed.urls[0], server, { args: [bed.urls[0], package_], flags: ['--expose-gc'] })
  assert.equal(await child.line('loaded'), 'loaded 0 31')
  await until(async () => (await connections()) === before + 1)
  child.process.stdin.write('end')
  await child.end()
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{held}'), 0)
})

test('calls go on while the loop that began them is blocked', async (t) => {
  const bed = await testbed(t)
  const child = new Child(t, bed.urls[0], async (connect) => {
    const [client, leases] = [connect(), []]
    for (const name of 'abc') leases.push(await client.acquire(name, { ttl: 600_000 }))
    leases.forEach((lease) => lease.release())
    require('node:fs').writeSync(1, 'blocked\n')
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
  })
  await child.line('blocked')
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{a}', 'lock:{b}', 'lock:{c}')) === 0)
})

test('what is thrown behind an answer is uncaught, and calls go on', async (t) => {
  const bed = await testbed(t)
  const child = new Child(t, bed.urls[0], async (connect) => {
    const client = connect()
    let caught = 0
    process.on('uncaughtException', () => caught++)
    for (let i = 0; i < 20; i++) {
      const lease = await client.acquire('a')
      process.nextTick(() => require('node:assert').fail())
      await lease.release()
    }
    console.log('caught', caught)
  })
  assert.equal(await child.line('caught'), 'caught 20')
  await child.end()
})

const worker = `
  const { Client } = require(${JSON.stringify(package_)})
  const { parentPort, workerData } = require('node:worker_threads')
  const run = async () => {
    const client = new Client(workerData.url, { serverTimeout: 400 })
    const lease = (global.lease = await client.acquire(workerData.name, { ttl: workerData.ttl ?? 1_000 }))
    parentPort.postMessage('held')
    if (workerData.leave) return // without a release
    if (workerData.hold) await new Promise((resolve) => setTimeout(resolve, 60_000))
    await lease.release()
  }
  run()
`

test('o44_worker_threads_load_lock_and_exit', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  let running = 0
  const one = async (i) => {
    running++
    const thread = new Worker(worker, { eval: true, workerData: { url: bed.urls[0], name: `job${i % 4}` } })
    assert.deepEqual(await once(thread, 'exit'), [0])
    running--
  }
  for (let i = 0; i < 50; i += 5) await Promise.all([0, 1, 2, 3, 4].map((k) => one(i + k)))
  assert.equal(running, 0)
  for (let i = 0; i < 4; i++) assert.equal(await (await client.acquire(`job${i}`, { wait: 5_000 })).release(), true)
})

test('the end of a worker thread releases what it holds, and nothing else', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  const ours = await client.acquire('ours')
  const thread = new Worker(worker, { eval: true, workerData: { url: bed.urls[0], name: 'job', ttl: 60_000, leave: true } })
  assert.deepEqual(await once(thread, 'exit'), [0])
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job}'), 0)
  await ours.confirm()
  assert.ok(await client.tryAcquire('job'))
})

test('a worker thread that is terminated, or whose exit handler throws, releases what it holds', async (t) => {
  const bed = await testbed(t)
  const holder = new Worker(worker, { eval: true, workerData: { url: bed.urls[0], name: 'job0', ttl: 60_000, hold: true } })
  await once(holder, 'message')
  await holder.terminate()
  const throws = `process.on('exit', () => { throw new Error('cannot clean up') })\n${worker}`
  const thrower = new Worker(throws, { eval: true, workerData: { url: bed.urls[0], name: 'job1', ttl: 60_000, leave: true } })
  await assert.rejects(once(thrower, 'exit'), /cannot clean up/)
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{job0}', 'lock:{job1}')) === 0)
})

test('the end of a worker thread releases what it holds by each copy of the package', async (t) => {
  const bed = await testbed(t)
  const twice = `
    const load = () => {
      for (const file in require.cache) delete require.cache[file]
      return new (require(${JSON.stringify(package_)}).Client)('${bed.urls[0]}', { serverTimeout: 400 })
    }
    global.clients = [load(), load()]
    global.leases = clients.map((client, i) => client.acquire('job' + i, { ttl: 60_000 }))
  `
  assert.deepEqual(await once(new Worker(twice, { eval: true }), 'exit'), [0])
  assert.equal(await bed.redis(0, 'EXISTS', 'lock:{job0}', 'lock:{job1}'), 0)
})

test('o44_worker_threads_terminated_while_they_hold_and_wait', async (t) => {
  const bed = await testbed(t)
  const client = connect(t, bed.urls)
  for (let round = 0; round < 5; round++) {
    const [name, url] = [`job${round}`, bed.urls[0]]
    const holder = new Worker(worker, { eval: true, workerData: { url, name, hold: true } })
    await once(holder, 'message')
    const waiter = new Worker(worker, { eval: true, workerData: { url, name } })
    await once(waiter, 'online')
    await sleep(50 * round)
    await waiter.terminate()
    await holder.terminate()
    const lease = await client.acquire(name, { wait: 5_000 }) // within its TTL: nobody renews it
    await sleep(100)
    assert.equal(await lease.release(), true)
  }
})

test('a grant that a terminated worker thread never took is undone', async (t) => {
  const bed = await testbed(t)
  const script = `
    const { Client } = require(${JSON.stringify(package_)})
    new Client('${bed.urls[0]}', { serverTimeout: 400 }).acquire('job', { ttl: 60_000 })
    for (;;); // the grant arrives, and the loop never turns to take it
  `
  const thread = new Worker(script, { eval: true })
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{job}')) === 1)
  await sleep(200) // so that it has arrived
  await thread.terminate()
  await until(async () => (await bed.redis(0, 'EXISTS', 'lock:{job}')) === 0)
})
