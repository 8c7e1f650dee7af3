'use strict'
// webpack's replacement for library.js. It runs the loader in copy.js at build time.
module.exports = require('!!./copy.js!./library.js')
