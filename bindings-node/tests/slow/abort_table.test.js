'use strict'
// The rest of the table in ../abort_table.js. Busy locks have a file of their own, because the timeout applies to a whole file.
const test = require('node:test')
const { abortTable, isQuick } = require('../abort_table.js')

test('an abort at each request for a free lock', (t) => abortTable(t, { only: (operation) => !isQuick(operation) }))
test("an abort at each of a new client's requests", (t) => abortTable(t, { isCold: true, only: isQuick }))
test('an abort at each request to a quorum', (t) => abortTable(t, { servers: 3, only: isQuick }))
