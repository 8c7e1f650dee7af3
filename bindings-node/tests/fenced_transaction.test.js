'use strict'
// Fenced transactions on SQLite. The other drivers are in slow/.
const assert = require('node:assert/strict')
const { test } = require('node:test')
const { DatabaseSync } = require('node:sqlite')
const { claimFence, fencedTransaction, pruneFences } = require('../lib/sql.js')
const { deposit, setUp, sqliteCases } = require('./fenced_transaction_cases.js')
const { fails } = require('./helpers.js')

// This port's all() omits SQLite's error code, so an outdated snapshot looks like a locked database.
sqliteCases('node:sqlite', DatabaseSync)

test('invalid arguments are named before the database is used', async (t) => {
  const db = new DatabaseSync(':memory:')
  const { client, lease } = await setUp(t, db)
  const reader = await client.rwLock('cache').read.acquire()
  db.close()
  for (const [call, message] of [
    [() => fencedTransaction('mysql://a:secret@b', lease, deposit), /^db = "String"/],
    [() => fencedTransaction(db, reader, deposit), /read lock/],
    [() => fencedTransaction(db, lease), /^body = /],
    [() => fencedTransaction(db, lease, { idleTimeout: 1 }, deposit), /^idleTimeout = .*PostgreSQL/],
    [() => claimFence({ dialect: 'oracle', query: assert.fail }, lease), /^dialect = /],
    [() => claimFence({ dialect: 'sqlite', parameters: 1, query: assert.fail }, lease), /^parameters = 1/],
    [() => pruneFences(db, { olderThan: 7 }), /^olderThan = /],
  ]) {
    assert.match((await fails(call(), 'QUORLOCK_INVALID')).message, message)
  }
})

test('a query function that returns no rows fails the claim, and its own errors propagate', async (t) => {
  const db = new DatabaseSync(':memory:')
  const { lease } = await setUp(t, db)
  db.exec('BEGIN')
  for (const dialect of ['postgresql', 'mysql', 'sqlite']) {
    await fails(claimFence({ dialect, query: (sql) => void (dialect === 'sqlite' && db.exec(sql)) }, lease), 'QUORLOCK_REFUSED')
    await assert.rejects(claimFence({ dialect, query: () => Promise.reject(new RangeError()) }, lease), RangeError)
  }
})

test('a query function gets complete SQL unless it asks for parameters', async (t) => {
  const db = new DatabaseSync(':memory:')
  const { old, lease } = await setUp(t, db)
  async function calls(holder, options) {
    const seen = []
    const query = (...args) => seen.push(args) && db.prepare(args[0]).all(...(args[1] ?? []))
    db.exec('BEGIN')
    await claimFence({ dialect: 'sqlite', query, ...options }, holder)
    db.exec('ROLLBACK')
    return seen
  }
  assert.ok((await calls(lease)).every((args) => args.length === 1))
  const [first, second] = [await calls(old, { parameters: true }), await calls(lease, { parameters: true })]
  assert.deepEqual(first.map(([sql]) => sql), second.map(([sql]) => sql))
  assert.ok(second.at(-1)[1].includes(String(lease.fence)))
})
