'use strict'
// The table in ../abort_table.js, for calls that have to wait.
const test = require('node:test')
const { abortTable } = require('../abort_table.js')

test('an abort at each request for a busy lock', (t) => abortTable(t, { isBusy: true }))
