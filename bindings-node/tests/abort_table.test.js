'use strict'
// The quick part of the table in abort_table.js. The rest is in slow/.
const test = require('node:test')
const { abortTable, isQuick } = require('./abort_table.js')

test('an abort at each request for a free lock', (t) => abortTable(t, { only: isQuick }))
