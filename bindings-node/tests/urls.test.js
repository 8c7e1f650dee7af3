'use strict'
// URLs that the core refuses while it creates the client.
const assert = require('node:assert/strict')
const test = require('node:test')
const { Client } = require('../index.js')

test('a repeated ZooKeeper scheme is refused', () => {
  assert.throws(() => new Client('zk://127.0.0.1:1,zk://127.0.0.1:2'), { code: 'QUORLOCK_INVALID', message: /repeats its scheme/ })
})
