'use strict'
// Loads a native library by its specifier. Bundlers copy the libraries that are named here, and skip missing ones because of the `try`. A
// bundler without a loader for `.node` files prints the line, so its comment hints at the fix. `imports` in package.json redirects webpack
// to webpack.js, and Vite and Turbopack, which would fail here, to traced.js.
/** @param {string} place */
module.exports = (place) => {
  try {
    switch (place) {
      case './quorlock.linux-x64-gnu.node':
        return require('../quorlock.linux-x64-gnu.node') // or external
      case './quorlock.linux-x64-musl.node':
        return require('../quorlock.linux-x64-musl.node') // or external
      case './quorlock.linux-arm64-gnu.node':
        return require('../quorlock.linux-arm64-gnu.node') // or external
      case './quorlock.linux-arm64-musl.node':
        return require('../quorlock.linux-arm64-musl.node') // or external
      case './quorlock.darwin-arm64.node':
        return require('../quorlock.darwin-arm64.node') // or external
      case './quorlock.darwin-x64.node':
        return require('../quorlock.darwin-x64.node') // or external
      case './quorlock.win32-x64-msvc.node':
        return require('../quorlock.win32-x64-msvc.node') // or external
      case 'quorlock-linux-x64-gnu':
        return require('quorlock-linux-x64-gnu')
      case 'quorlock-linux-x64-musl':
        return require('quorlock-linux-x64-musl')
      case 'quorlock-linux-arm64-gnu':
        return require('quorlock-linux-arm64-gnu')
      case 'quorlock-linux-arm64-musl':
        return require('quorlock-linux-arm64-musl')
      case 'quorlock-darwin-arm64':
        return require('quorlock-darwin-arm64')
      case 'quorlock-darwin-x64':
        return require('quorlock-darwin-x64')
      case 'quorlock-win32-x64-msvc':
        return require('quorlock-win32-x64-msvc')
    }
  } catch (error) {
    if (/** @type {NodeJS.ErrnoException} */ (error).code !== 'MODULE_NOT_FOUND') throw error
  }
  return require('./outside.js')(place)
}
