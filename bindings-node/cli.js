#!/usr/bin/env node
'use strict'
// The command `quorlock`.
process.exitCode = require('./lib/native.js').commandLine(process.argv.slice(2))
