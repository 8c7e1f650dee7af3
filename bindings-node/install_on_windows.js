'use strict'
// The `preinstall` script of the Windows package. cli.js starts as an `sh` script, and npm would create a `quorlock.cmd` that runs `sh`.
// No first line suits both systems, so this changes it to `node` before npm reads it.
const { readFileSync, renameSync, writeFileSync } = require('node:fs')
const { dirname, join } = require('node:path')

try {
  const command = join(dirname(require.resolve('quorlock/package.json')), 'cli.js')
  // The file is replaced rather than changed, because it may be a hard link into a package manager's cache.
  writeFileSync(`${command}.new`, readFileSync(command, 'utf8').replace(/^#!.*/, '#!/usr/bin/env node'))
  renameSync(`${command}.new`, command)
} catch (error) {
  // If this script failed, npm would remove the package and with it the native library.
  console.error(`quorlock: cannot set up the command; run it as "node node_modules/quorlock/cli.js": ${error}`)
}
