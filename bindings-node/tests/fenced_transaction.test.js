'use strict'
// Fenced transactions on SQLite. The other drivers are in slow/.
const assert = require('node:assert/strict')
const { test } = require('node:test')
const { DatabaseSync } = require('@photostructure/sqlite') // node:sqlite, for Node 20
const { claimFence, fencedTransaction, pruneFences } = require('../lib/sql.js')
const { deposit, setUp, sqliteCases } = require('./fenced_transaction_cases.js')
const { fails } = require('./helpers.js')

// This port's all() omits SQLite's error code, so an outdated snapshot looks like a locked database.
sqliteCases('node:sqlite', DatabaseSync, { conflict: 'QUORLOCK_BUSY' })

test('invalid arguments are named before the database is used', async (t) => {
  const db = new DatabaseSync(':memory:')
  const { client, lease } = await setUp(t, db)
  const reader = await client.rwLock('cache').read.acquire()
  db.close()
  for (const [call, message] of [
    [() => fencedTransaction('mysql://a:secret@b', lease, deposit), /^db = "String"/],
    [() => fencedTransaction(db, lease.fence, deposit), /^lease = /],
    [() => fencedTransaction(db, reader, deposit), /read lock/],
    [() => fencedTransaction(db, lease), /^body = /],
    [() => fencedTransaction(db, lease, { idleTimeout: 1 }, deposit), /^idleTimeout = .*PostgreSQL/],
    [() => claimFence({ dialect: 'oracle', query: assert.fail }, lease), /^dialect = /],
    [() => pruneFences(db, { olderThan: 7 }), /^olderThan = /],
  ]) {
    assert.match((await fails(call(), 'QUORLOCK_INVALID')).message, message)
  }
})

test('a query function that returns no rows fails the claim, and its own errors propagate', async (t) => {
  const { lease } = await setUp(t, new DatabaseSync(':memory:'))
  for (const dialect of ['postgresql', 'mysql', 'sqlite']) {
    await fails(claimFence({ dialect, query() {} }, lease), 'QUORLOCK_REFUSED')
    await assert.rejects(claimFence({ dialect, query: () => Promise.reject(new RangeError()) }, lease), RangeError)
  }
})
