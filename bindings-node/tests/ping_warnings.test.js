'use strict'
const assert = require('node:assert/strict')
const test = require('node:test')
const { connect, testbed } = require('./helpers.js')

test('ping shows that a user may not run INFO', async (t) => {
  const bed = await testbed(t)
  const warningsOfNewClient = async () => (await connect(t, bed.urls).ping(30_000))[0].warnings
  assert.equal(await warningsOfNewClient(), undefined)
  await bed.redis(0, 'ACL', 'SETUSER', 'default', '-info')
  assert.match((await warningsOfNewClient()).join('\n'), /^cannot detect restarts .*allow INFO$/)
})
