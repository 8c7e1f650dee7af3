'use strict'
// A webpack loader that copies the native libraries named in library.js next to the bundle, if they are installed.
const { readFileSync } = require('node:fs')
const { basename } = require('node:path')

/**
 * @this {import('webpack').LoaderContext<unknown>}
 * @param {string} source
 */
module.exports = function (source) {
  for (const [, place = ''] of source.matchAll(/require\('(.*)'\)/g)) {
    try {
      const file = require.resolve(place)
      if (file.endsWith('.node')) this.emitFile(basename(file), readFileSync(file))
    } catch {} // it is for another platform
  }
  return "module.exports = require('./outside.js')"
}
