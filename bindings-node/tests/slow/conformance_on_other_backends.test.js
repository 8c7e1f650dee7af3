'use strict'
require('./conformance.js').runOnStores()
