'use strict'
// Opens a library by its place. Bundlers copy those whose names they read here, and leave out those that are missing, since this
// is a `try`. One that does not know what to do with them shows the line. Others are led elsewhere, by `imports` in package.json:
// webpack to webpack.js, and Vite and Turbopack, which would fail, to outside.js.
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
