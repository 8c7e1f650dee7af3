// A bundle that is an ES module has no `require`, which this package needs for Node's built-in modules and the native library. Only in such
// a bundle do bundlers replace the identifier with a stub, so `typeof require` detects it. webpack needs no workaround.
import { createRequire } from 'node:module'

if (typeof __webpack_require__ === 'undefined' && typeof require === 'function' && import.meta.url) {
  globalThis.require ??= createRequire(import.meta.url)
}
