'use strict'
require('../conformance.js').runOnOtherBackends()
