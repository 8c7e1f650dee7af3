'use strict'
// Fenced writes to real databases: PostgreSQL and MariaDB (by ../../tests/testbed/databases.py), and SQLite.
const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const { mkdtempSync, rmSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { createInterface } = require('node:readline')
const { after, before, test } = require('node:test')
const Sqlite = require('better-sqlite3')
const callbacks = require('mysql2')
const mysql = require('mysql2/promise')
const pg = require('pg')
const quorlock = require('../index.js')
const { fencedUpdate, fencedUpsert } = require('../lib/sql.js')
const { Child, connect, fails, package_, testbed, until } = require('./helpers.js')

const MAX_FENCE = 2 ** 53 - 1

let rig // the process that runs the databases
let folder // with the files of SQLite
let where // what tells a connection to each kind of database where it is

before(async () => {
  rig = spawn('python3', [join(package_, '..', 'tests', 'testbed', 'databases.py')], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [line] = await Promise.race([once(createInterface({ input: rig.stdout }), 'line'), once(rig, 'exit')])
  const { postgresql, mariadb } = JSON.parse(line)
  folder = mkdtempSync(join(tmpdir(), 'quorlock-'))
  where = {
    postgresql: postgresql.url,
    mariadb: mariadb.url,
    'mariadb without FOUND_ROWS': mariadb.url,
    sqlite: join(folder, 'one'),
    'node:sqlite': join(folder, 'two'),
  }
})

after(async () => {
  rmSync(folder, { recursive: true })
  rig.stdin.end()
  await once(rig, 'exit')
})

// A connection `db`, `run(sql)` on it, which gives rows, and the method that it takes statements by. Also runs in a child.
async function open(require, kind, where) {
  if (kind === 'postgresql') {
    const { Client } = require('pg')
    const db = new Client(where)
    await db.connect()
    return { db, method: 'query', run: async (sql) => (await db.query(sql)).rows, end: () => db.end() }
  }
  if (kind.includes('sqlite')) {
    const { DatabaseSync } = require('node:sqlite')
    const careless = { enableDoubleQuotedStringLiterals: true }
    const db = kind === 'sqlite' ? require('better-sqlite3')(where) : new DatabaseSync(where, careless)
    const run = async (sql) => (sql.startsWith('SELECT') ? db.prepare(sql).all() : db.exec(sql))
    return { db, method: 'prepare', run, end: () => db.close() }
  }
  const flags = kind === 'mariadb' ? [] : ['-FOUND_ROWS']
  const db = await require('mysql2/promise').createConnection({ uri: where, flags })
  return { db, method: 'execute', run: async (sql) => (await db.query(sql))[0], end: () => db.end() }
}

async function store(t, kind) {
  const opened = await open(require, kind, where[kind])
  t.after(opened.end)
  return opened
}

const insert = (name, id, state, fence) => `INSERT INTO ${name} (id, state, fence) VALUES (${id}, '${state}', ${fence})`

let tables = 0

// A new table with these rows of [id, state, fence], and a function that gives its rows as they are now.
async function table({ run }, rows = [], fence = 'BIGINT NOT NULL DEFAULT 0') {
  const name = `orders${++tables}`
  await run(`CREATE TABLE ${name} (id INTEGER PRIMARY KEY, state VARCHAR(20), fence ${fence}, shop INTEGER DEFAULT 1)`)
  for (const row of rows) await run(insert(name, ...row))
  const now = async () => {
    const all = await run(`SELECT id, state, fence FROM ${name} ORDER BY id`)
    return all.map(({ id, state, fence }) => [id, state, fence === null ? null : Number(fence)])
  }
  return { name, now }
}

const write = (db, table, state, fence, where = { id: 1 }) => fencedUpdate(db, { table, set: { state }, where, fence })
const upsert = (db, table, state, fence, where = { id: 1 }) => fencedUpsert(db, { table, set: { state }, where, fence })

async function refused(promise, currentFence, outcome = 'not applied') {
  const error = await fails(promise, 'QUORLOCK_STALE')
  assert.deepEqual([error.currentFence, error.outcome, error.kind], [currentFence, outcome, 'stale'])
  return error
}

// Does these in the middle of the next fenced update on this connection: one before its second statement, and so on.
function between({ db, method }, ...actions) {
  let statements = 0
  const value = (...args) => {
    const send = () => Reflect.apply(Object.getPrototypeOf(db)[method], db, args)
    const done = actions[statements++ - 1]?.()
    return method === 'prepare' || done === undefined ? send() : done.then(send)
  }
  Object.defineProperty(db, method, { value, configurable: true })
}

test('the package exports it to both kinds of modules', async () => {
  assert.equal(require('quorlock/sql').fencedUpdate, fencedUpdate)
  assert.equal((await import('quorlock/sql')).fencedUpdate, fencedUpdate)
  assert.equal((await import('quorlock/sql')).fencedUpsert, fencedUpsert)
  const { files } = require('../package.json')
  assert.ok(files.includes('*.d.ts') && files.includes('lib'))
})

for (const kind of ['postgresql', 'mariadb', 'mariadb without FOUND_ROWS', 'sqlite', 'node:sqlite']) {
  test(`${kind}: an equal or larger fence is accepted, a smaller one is refused`, async (t) => {
    const { db, ...rest } = await store(t, kind)
    const { name, now } = await table(rest, [[1, 'new', 0], [2, 'other', 0]])
    for (const [state, fence] of [['a', 5], ['b', 5], ['b', 5], ['c', 6n], ['c', 6n], ['d', MAX_FENCE - 1]]) {
      assert.equal(await write(db, name, state, fence), true)
      assert.deepEqual(await now(), [[1, state, Number(fence)], [2, 'other', 0]])
    }
    const error = await refused(write(db, name, 'late', 6), MAX_FENCE - 1)
    assert.equal(error.lockName, name)
    assert.equal(error.message, `"${name}": fencing token 6 is stale: ${MAX_FENCE - 1} has been seen`)
    await refused(write(db, name, 'late', MAX_FENCE - 2), MAX_FENCE - 1)
    assert.deepEqual(await now(), [[1, 'd', MAX_FENCE - 1], [2, 'other', 0]])
    assert.equal(await write(db, name, 'e', BigInt(MAX_FENCE)), true)
    await refused(write(db, name, 'late', MAX_FENCE - 1), MAX_FENCE)
    assert.equal(await write(db, name, 'none', 7, { id: 3 }), false)
    assert.equal(await write(db, name, 'none', 7, { id: 2, state: 'new' }), false)
    assert.deepEqual(await now(), [[1, 'e', MAX_FENCE], [2, 'other', 0]])
  })

  test(`${kind}: an upsert, whatever the driver counts`, async (t) => {
    const { db, ...rest } = await store(t, kind)
    const { name, now } = await table(rest, [[1, 'new', 'NULL']], 'BIGINT')
    for (const id of [1, 2]) {
      for (const [state, fence] of [['a', 5], ['b', 5], ['b', 5], ['c', 6n], ['d', MAX_FENCE]]) {
        assert.equal(await upsert(db, name, state, fence, { id }), true)
        assert.deepEqual((await now())[id - 1], [id, state, Number(fence)])
      }
      const error = await refused(upsert(db, name, 'late', MAX_FENCE - 1, { id }), MAX_FENCE)
      assert.equal(error.message, `"${name}": fencing token ${MAX_FENCE - 1} is stale: ${MAX_FENCE} has been seen`)
    }
    assert.deepEqual(await now(), [[1, 'd', MAX_FENCE], [2, 'd', MAX_FENCE]])

    // With a schema, in a transaction, of which it ends nothing.
    const schema = { postgresql: 'public', sqlite: 'main', 'node:sqlite': 'main' }[kind] ?? 'quorlock'
    await rest.run('BEGIN')
    assert.equal(await upsert(db, `${schema}.${name}`, 'new', 5, { id: 3 }), true)
    await rest.run('ROLLBACK')
    assert.equal((await now()).length, 2)
  })

  test(`${kind}: an upsert writes no row but its own, and one only`, async (t) => {
    const { db, run } = await store(t, kind)
    const { name, now } = await table({ run }, [[1, 'new', 0]])
    await run(`CREATE UNIQUE INDEX ${name}_state ON ${name} (state)`)
    const error = await upsert(db, name, 'new', 5, { id: 2 }).catch((error) => error)
    assert.ok(!(error instanceof quorlock.QuorlockError) && /unique|duplicate/i.test(error.message), error)
    assert.deepEqual(await now(), [[1, 'new', 0]])
    const twice = async () => {
      for (let i = 0; i < 2; i++) await fencedUpsert(db, { table: name, set: { id: 5 + i, state: `${i}` }, where: { shop: 7 }, fence: 5 })
    }
    await assert.rejects(twice(), /unique|constraint|duplicate/i)
  })

  test(`${kind}: null, and a fence of NULL`, async (t) => {
    const { db, ...rest } = await store(t, kind)
    const { name, now } = await table(rest, [[1, 'new', 'NULL'], [2, 'other', 'NULL']], 'BIGINT')
    assert.equal(await write(db, name, null, 5), true)
    assert.equal(await write(db, name, 'b', 5, { id: 1, state: 'new' }), false)
    assert.equal(await write(db, name, 'b', 5, { state: null }), true)
    await refused(write(db, name, null, 4), 5)
    assert.deepEqual(await now(), [[1, 'b', 5], [2, 'other', null]])
  })

  test(`${kind}: names as they are, and a column of one's own`, async (t) => {
    const { db, run } = await store(t, kind)
    const quote = kind === 'postgresql' ? '"' : '`'
    const schema = { postgresql: 'public', sqlite: 'main', 'node:sqlite': 'main' }[kind] ?? 'quorlock'
    await run('CREATE TABLE "Größe" ("key" INTEGER, "group" INTEGER, "lastFence" BIGINT)'.replaceAll('"', quote))
    await run(`INSERT INTO ${quote}Größe${quote} VALUES (1, 2, 3)`)
    const update = { table: `${schema}.Größe`, set: { group: 7 }, where: { key: 1 }, column: 'lastFence' }
    assert.equal(await fencedUpdate(db, { ...update, fence: 4 }), true)
    await refused(fencedUpdate(db, { ...update, fence: 3 }), 4)
    // No database makes a text of a name that it does not know; and what it says about it is not ours.
    const error = await fencedUpdate(db, { ...update, where: { unknown: 'unknown' }, fence: 4 }).catch((error) => error)
    assert.ok(error instanceof Error && !(error instanceof quorlock.QuorlockError), error)
    await run(`DROP TABLE ${quote}Größe${quote}`)
  })

  test(`${kind}: several rows, of which some are refused`, async (t) => {
    const { db, ...rest } = await store(t, kind)
    const rows = [[1, 'new', 3], [2, 'new', 9], [3, 'new', 0]]
    const { name, now } = await table(rest, rows)
    // By their state: then those that were written do not match any more.
    for (const where of [{ shop: 1 }, { state: 'new' }]) {
      await rest.run('BEGIN')
      await refused(write(db, name, 'paid', 5, where), 9, 'partly applied')
      await rest.run('ROLLBACK')
      assert.deepEqual(await now(), rows)
      await refused(write(db, name, 'paid', 8, { ...where, id: 2 }), 9)
    }
    assert.equal(await write(db, name, 'paid', 9, { state: 'new' }), true)
    assert.deepEqual(await now(), [[1, 'paid', 9], [2, 'paid', 9], [3, 'paid', 9]])
    assert.equal(await write(db, name, 'paid', 9, { shop: 1 }), true)
    assert.equal(await write(db, name, 'sent', 10, { shop: 1, fence: 9 }), true)
    assert.deepEqual(await now(), [[1, 'sent', 10], [2, 'sent', 10], [3, 'sent', 10]])
  })

  test(`${kind}: what others do in the middle of a write`, async (t) => {
    const [ours, other] = [await store(t, kind), await store(t, kind)]
    const { name, now } = await table(ours, [[1, 'new', 0]])
    between(ours, () => other.run(`UPDATE ${name} SET state = 'newer', fence = 9 WHERE id = 1`))
    assert.equal(await write(ours.db, name, 'ours', 5), true, 'it was written, and then overtaken')
    assert.deepEqual(await now(), [[1, 'newer', 9]])
    between(ours, () => other.run(`DELETE FROM ${name} WHERE id = 1`))
    assert.equal(await write(ours.db, name, 'ours', 5), false, 'it was refused, and then there was none')
    const [come, go] = [() => other.run(insert(name, 1, 'fresh', 2)), () => other.run(`DELETE FROM ${name}`)]
    between(ours, come)
    assert.equal(await write(ours.db, name, 'ours', 5), true, 'it came after the update')
    assert.deepEqual(await now(), [[1, 'ours', 5]])
    await go()
    between(ours, come, go, come)
    await fails(write(ours.db, name, 'ours', 5), 'QUORLOCK_REFUSED')
    assert.deepEqual(await now(), [[1, 'fresh', 2]], 'whoever is told that it was written can rely on it')
  })
}

for (const kind of ['postgresql', 'mariadb', 'sqlite']) {
  test(`${kind}: of many at once, those are refused whom a larger fence came before`, async (t) => {
    const main = await store(t, kind)
    const { name, now } = await table(main, [[1, 'new', 0]])
    const journal = `${name}_journal`
    const number = { postgresql: 'SERIAL', mariadb: 'INTEGER AUTO_INCREMENT', sqlite: 'INTEGER' }[kind]
    await main.run(`CREATE TABLE ${journal} (n ${number} PRIMARY KEY, fence BIGINT)`)
    const record = `INSERT INTO ${journal} (fence) VALUES (NEW.fence);`
    const trigger = `CREATE TRIGGER ${name}_t AFTER UPDATE ON ${name} FOR EACH ROW`
    if (kind === 'postgresql') {
      await main.run(`CREATE FUNCTION ${name}_f() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ${record} RETURN NEW; END'`)
      await main.run(`${trigger} EXECUTE FUNCTION ${name}_f()`)
    } else {
      await main.run(kind === 'sqlite' ? `${trigger} BEGIN ${record} END` : `${trigger} ${record}`)
    }
    const fences = Array.from({ length: 60 }, (_, i) => ((i + 1) * 37) % 61) // each from 1 to 60, mixed
    const written = []
    const writer = async () => {
      const { db } = await store(t, kind)
      for (let fence = fences.shift(); fence !== undefined; fence = fences.shift()) {
        const result = await write(db, name, `by ${fence}`, fence).catch((error) => error)
        if (result === true) written.push(fence)
        else assert.ok(result.code === 'QUORLOCK_STALE' && result.currentFence > fence, result.stack)
      }
    }
    await Promise.all(Array.from({ length: 6 }, writer))
    const recorded = (await main.run(`SELECT fence FROM ${journal} ORDER BY n`)).map(({ fence }) => Number(fence))
    assert.deepEqual(recorded, [...written].sort((a, b) => a - b), 'what was written is what was told, and in order')
    assert.deepEqual(await now(), [[1, 'by 60', 60]])
  })

  test(`${kind}: a holder that was stopped past its TTL writes too late`, async (t) => {
    const [bed, ours] = [await testbed(t), await store(t, kind)]
    const { name, now } = await table(ours, [[1, 'new', 0]])
    const script = `async (connect, file, kind, where, table) => {
      const ours = require('node:module').createRequire(file)
      const { fencedUpdate } = ours('../lib/sql.js')
      const { db, end } = await (${open})(ours, kind, where)
      const lease = await connect().acquire('orders/1', { ttl: 1_000 })
      const write = (state) => fencedUpdate(db, { table, set: { state }, where: { id: 1 }, fence: lease.fence })
      console.log('began', await write('begun'), lease.fence)
      process.stdin.once('data', async () => {
        await write('late').then(console.log, (error) => console.log('refused', error.code, error.currentFence))
        process.stdin.destroy()
        await end()
      })
    }`
    const child = new Child(t, bed.urls[0], script, { args: [__filename, kind, where[kind], name] })
    const [, began, fence] = (await child.line('began')).split(' ')
    assert.deepEqual([began, await now()], ['true', [[1, 'begun', Number(fence)]]])
    child.process.kill('SIGSTOP')
    child.process.stdin.write('write\n') // which it will see when it goes on

    const next = await connect(t, bed.urls).acquire('orders/1', { wait: 30_000 })
    assert.equal(await write(ours.db, name, 'paid', next.fence), true)
    child.process.kill('SIGCONT')
    assert.equal(await child.line('refused'), `refused QUORLOCK_STALE ${next.fence}`)
    assert.deepEqual(await now(), [[1, 'paid', next.fence]])
    await child.end()
  })
}

for (const [kind, waiting] of [
  ['postgresql', "SELECT pid FROM pg_stat_activity WHERE wait_event_type = 'Lock'"],
  ['mariadb', "SELECT 1 FROM information_schema.global_status WHERE variable_name = 'INNODB_ROW_LOCK_CURRENT_WAITS' AND variable_value > 0"],
]) {
  test(`${kind}: a newer writer that has not committed yet`, async (t) => {
    const [ours, newer, look] = [await store(t, kind), await store(t, kind), await store(t, kind)]
    const { name, now } = await table(look, [[1, 'new', 0]])
    for (const [end, expected] of [['ROLLBACK', [[1, 'ours', 5]]], ['COMMIT', [[1, 'newer', 9]]]]) {
      await newer.run('BEGIN')
      assert.equal(await write(newer.db, name, 'newer', 9), true)
      const late = write(ours.db, name, 'ours', 5)
      late.catch(() => {}) // it may be refused before COMMIT has been answered
      await until(async () => (await look.run(waiting)).length > 0, 20_000)
      await newer.run(end)
      if (end === 'COMMIT') await refused(late, 9)
      else assert.equal(await late, true)
      assert.deepEqual(await now(), expected)
    }
  })
}

test('mariadb: the snapshot of a transaction does not hide a newer holder', async (t) => {
  const [ours, other] = [await store(t, 'mariadb'), await store(t, 'mariadb')]
  const { name, now } = await table(other, [[1, 'new', 0]])
  await ours.run('BEGIN')
  assert.equal((await ours.run(`SELECT * FROM ${name}`))[0].fence, 0)
  assert.equal(await write(other.db, name, 'newer', 9), true)
  await refused(write(ours.db, name, 'late', 5), 9)
  assert.equal((await ours.run(`SELECT * FROM ${name}`))[0].fence, 0, 'which is what its other reads still see')
  await ours.run('COMMIT')
  assert.deepEqual(await now(), [[1, 'newer', 9]])
})

test('mariadb: with innodb_snapshot_isolation, a conflict is decided in a new transaction', async (t) => {
  const [ours, other] = [await store(t, 'mariadb'), await store(t, 'mariadb')]
  const { name, now } = await table(other, [[1, 'new', 0]])
  await ours.run('SET SESSION innodb_snapshot_isolation = 1')
  for (const way of [write, upsert]) {
    await ours.run('BEGIN')
    await ours.run(`SELECT * FROM ${name}`)
    await other.run(`UPDATE ${name} SET state = 'newer', fence = 9 WHERE id = 1`)
    await assert.rejects(way(ours.db, name, 'late', 5), { errno: 1020 })
    await ours.run('ROLLBACK')
    await ours.run('BEGIN')
    await refused(way(ours.db, name, 'late', 5), 9)
    await ours.run('ROLLBACK')
    assert.deepEqual(await now(), [[1, 'newer', 9]])
    await other.run(`UPDATE ${name} SET state = 'new', fence = 0 WHERE id = 1`)
  }
})

test('postgresql: a conflict of transactions stays its own error', async (t) => {
  const [ours, other] = [await store(t, 'postgresql'), await store(t, 'postgresql')]
  const { name } = await table(other, [[1, 'new', 0], [2, 'new', 7]])
  await ours.run('BEGIN ISOLATION LEVEL REPEATABLE READ')
  await ours.run(`SELECT * FROM ${name}`)
  assert.equal(await write(other.db, name, 'newer', 9), true)
  assert.equal(await write(other.db, name, 'newer', 9, { id: 2 }), true)
  await refused(write(ours.db, name, 'late', 5, { id: 2 }), 7) // what it sees is larger already
  await assert.rejects(write(ours.db, name, 'late', 5), { name: 'error', code: '40001' })
  await ours.run('ROLLBACK')
})

for (const [kind, keep] of [
  ['postgresql', (name) => `CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
    CREATE TRIGGER keep BEFORE UPDATE ON ${name} FOR EACH ROW EXECUTE FUNCTION keep()`],
  ['sqlite', (name) => `CREATE TRIGGER keep BEFORE UPDATE ON ${name} BEGIN SELECT RAISE(IGNORE); END`],
]) {
  test(`${kind}: a trigger that drops the write`, async (t) => {
    const ours = await store(t, kind)
    const { name, now } = await table(ours, [[1, 'new', 5]])
    await ours.run(keep(name))
    for (const fence of [5, 6]) {
      const error = await fails(write(ours.db, name, 'ours', fence), 'QUORLOCK_REFUSED')
      assert.deepEqual([error.outcome, error.lockName], ['not applied', name])
    }
    await refused(write(ours.db, name, 'late', 4), 5)
    assert.deepEqual(await now(), [[1, 'new', 5]])
  })
}

test('every kind of connection, and what its options do to rows', async (t) => {
  const options = { uri: where.mariadb, rowsAsArray: true, supportBigNumbers: true, bigNumberStrings: true, namedPlaceholders: true }
  const postgresql = new pg.Pool({ connectionString: where.postgresql })
  const [mariadb, plain] = [mysql.createPool(options), callbacks.createPool(options)]
  const [client, connection, callback] = [await postgresql.connect(), await mariadb.getConnection(), callbacks.createConnection(options)]
  const lent = await new Promise((resolve, reject) => plain.getConnection((error, lent) => (error ? reject(error) : resolve(lent))))
  t.after(async () => {
    for (const each of [client, connection, lent]) each.release()
    for (const each of [postgresql, mariadb, plain.promise(), callback.promise()]) await each.end()
  })
  const sqlite = new Sqlite(where.sqlite).defaultSafeIntegers()
  t.after(() => sqlite.close())

  const kinds = { postgresql: [postgresql, client], mariadb: [mariadb, connection, plain, lent, callback], sqlite: [sqlite] }
  for (const [kind, all] of Object.entries(kinds)) {
    const { name, now } = await table(await store(t, kind), [[1, 'new', 0]])
    for (const [i, db] of all.entries()) {
      assert.equal(await write(db, name, `by ${i}`, MAX_FENCE - 10 + i), true)
      await refused(write(db, name, 'late', 1), MAX_FENCE - 10 + i)
      assert.equal(await write(db, name, 'none', 1, { id: 2 }), false)
      assert.deepEqual(await now(), [[1, `by ${i}`, MAX_FENCE - 10 + i]])
    }
  }
})

test('an object is a value, and never a condition', async (t) => {
  const { db, ...rest } = await store(t, 'mariadb')
  const { name, now } = await table(rest, [[1, 'new', 0], [2, 'new', 0]])
  await write(db, name, 'all', 5, { id: { id: 1 } }).catch((error) => assert.ok(!(error instanceof quorlock.QuorlockError)))
  assert.deepEqual(await now(), [[1, 'new', 0], [2, 'new', 0]])
})

test('wrong arguments: nothing is sent', async () => {
  const db = new Sqlite(':memory:')
  const good = { table: 'orders', set: { state: 'paid' }, where: { id: 1 }, fence: 5 }
  const sent = []
  db.prepare = (sql) => sent.push(sql)
  for (const [wrong, text] of [
    [{ table: 'orders; DROP TABLE orders' }, 'table = "orders; DROP TABLE orders": '],
    [{ table: 'a.b.c' }, 'table = "a.b.c": '],
    [{ table: '`orders`' }, 'table = "`orders`": '],
    [{ table: '' }, 'table = "": '],
    [{ table: undefined }, 'table = undefined: '],
    [{ table: ['orders'] }, 'table = an object: '],
    [{ column: 'fence = 0 --' }, 'column = "fence = 0 --": '],
    [{ column: 'a.b' }, 'column = "a.b": '],
    [{ column: 7 }, 'column = 7: '],
    [{ set: { 'state = 1, x': 1 } }, 'set = "state = 1, x": '],
    [{ set: { fence: 1 } }, 'set = "fence": '],
    [{ set: { Fence: 1 } }, 'set = "Fence": '],
    [{ set: { token: 1 }, column: 'token' }, 'set = "token": '],
    [{ set: { state: undefined } }, 'set.state = undefined: '],
    [{ set: {} }, 'set = an object: '],
    [{ set: null }, 'set = null: '],
    [{ where: { '1 = 1 OR id': 1 } }, 'where = "1 = 1 OR id": '],
    [{ where: { 'id"': 1 } }, 'where = "id\\"": '],
    [{ where: { id: undefined } }, 'where.id = undefined: '],
    [{ where: {} }, 'where = an object: '],
    [{ where: undefined }, 'where = undefined: '],
    [{ fence: 0 }, 'fence = 0: '],
    [{ fence: -1 }, 'fence = -1: '],
    [{ fence: 1.5 }, 'fence = 1.5: '],
    [{ fence: NaN }, 'fence = NaN: '],
    [{ fence: 2 ** 53 }, 'fence = 9007199254740992: '],
    [{ fence: 2n ** 53n + 1n }, 'fence = 9007199254740993n: '],
    [{ fence: 0n }, 'fence = 0n: '],
    [{ fence: '5' }, 'fence = "5": '],
    [{ fence: undefined }, 'fence = undefined: '],
    [{ fences: 5 }, 'fences = 5: '],
  ]) {
    for (const way of [fencedUpdate, fencedUpsert]) {
      const error = await fails(way(db, { ...good, ...wrong }), 'QUORLOCK_INVALID')
      assert.ok(error.message.startsWith(text), error.message)
    }
  }
  for (const [where, text] of [
    [{ id: null }, 'where.id = null: '],
    [{ id: 1, State: 'new' }, 'where = "State": '],
    [{ fence: 1 }, 'where = "fence": '],
  ]) {
    const error = await fails(fencedUpsert(db, { ...good, where }), 'QUORLOCK_INVALID')
    assert.ok(error.message.startsWith(text), error.message)
  }
  await fails(fencedUpdate(db), 'QUORLOCK_INVALID')
  for (const [wrong, text] of [
    [undefined, 'undefined'],
    [null, 'object'],
    [{}, 'Object'],
    ['postgresql://quorlock:secret@localhost', 'String'],
    [new Map(), 'Map'],
    [{ query() {}, execute() {} }, 'Object'], // another driver of the same database has other results
    [{ open() {}, prepare() {}, exec() {}, run() {} }, 'Object'], // so has this
    [Object.create(null), 'object'],
  ]) {
    const error = await fails(fencedUpdate(wrong, good), 'QUORLOCK_INVALID')
    assert.ok(error.message.startsWith(`db = "${text}": `) && !error.message.includes('secret'), error.message)
  }
  assert.deepEqual(sent, [])
})
