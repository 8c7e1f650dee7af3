'use strict'
// Loads a native library that is not in the bundle. It is either next to the bundle, or in the quorlock package that is installed at run
// time.
const { createRequire } = require('node:module')
const { dirname, isAbsolute, join } = require('node:path')

// Yields a `require` for each location that may have the library. In a bundle, modules have no file of their own.
/** @returns {Generator<NodeJS.Require, void, void>} */
function* near() {
  // @ts-expect-error In a CommonJS file, TypeScript knows only the `exports` of `module`.
  if (typeof module.filename === 'string') return yield createRequire(module.filename)
  if (typeof __filename === 'string') {
    // webpack puts the library at the root of its output, and the bundle may be in a subfolder.
    for (let file = __filename; isAbsolute(file) && file !== dirname(file); file = dirname(file)) yield createRequire(file)
  } else if (globalThis.require !== undefined) {
    yield globalThis.require // see require.mjs
  }
  // Some bundlers do not expose the bundle's path, but the program's main module is usually nearby.
  const [, main = ''] = process.argv
  if (isAbsolute(main)) yield createRequire(main)
}

function* installed() {
  for (const find of near()) {
    try {
      yield createRequire(find.resolve('quorlock/package.json'))
    } catch {
      // Next.js copies only the library into its standalone output, without the package's manifest.
      for (const folder of find.resolve.paths?.('quorlock') ?? []) yield createRequire(join(folder, 'quorlock', 'package.json'))
    }
  }
}

/** @param {string} place */
module.exports = (place) => {
  let missing
  for (const find of [...near(), ...installed()]) {
    try {
      return find(place)
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'MODULE_NOT_FOUND') throw error
      missing = error
    }
  }
  throw missing
}
