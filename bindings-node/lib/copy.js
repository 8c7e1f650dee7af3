'use strict'
// A loader for webpack: puts the libraries that library.js names beside the bundle, as far as they are installed.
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
