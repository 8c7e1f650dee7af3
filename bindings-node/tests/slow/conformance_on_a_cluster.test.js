'use strict'
require('../conformance.js').runOnACluster()
