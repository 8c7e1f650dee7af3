'use strict'
// Replaces library.js under the conditions `production` and `development`, which Vite and Turbopack set. Nitro sets `production` only while
// it lists the files to deploy, and Node then runs library.js, so the list must include that file and the addons that it names.
module.exports = require('./outside.js')
// Nothing calls this. It cannot be in outside.js, where it would break `next build --webpack`.
module.exports.traced = () => require.resolve(/* turbopackIgnore: true */ './library.js')
