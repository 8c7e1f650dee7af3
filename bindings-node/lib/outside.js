'use strict'
// Opens a library that is not in the bundle, if this is one: it lies beside that, or belongs to the quorlock that is installed where it runs.
const { createRequire } = require('node:module')
const { dirname, isAbsolute, join } = require('node:path')

// The `require` of places where a library may lie. In a bundle no module has a file of its own.
/** @returns {Generator<NodeJS.Require, void, void>} */
function* near() {
  // @ts-expect-error In a CommonJS file, TypeScript knows only the `exports` of `module`.
  if (typeof module.filename === 'string') return yield createRequire(module.filename)
  if (typeof __filename === 'string') {
    // webpack puts the library where its output begins, and the bundle may be further down.
    for (let file = __filename; isAbsolute(file) && file !== dirname(file); file = dirname(file)) yield createRequire(file)
  } else if (globalThis.require !== undefined) {
    yield globalThis.require // see require.mjs
  }
  // Some bundlers do not tell where the bundle is, but the program's main module is not far.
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
