'use strict'
// Finds and loads the native half (../src). It is one file for each platform: beside this package when it was built
// here, else in the package `quorlock-PLATFORM`, of which npm installs the one that fits. Its exports have no public
// promises and only this folder uses them, so they have no declarations of their own: ../index.d.ts is the contract.
const { join } = require('node:path')
const open = require('#library')
const { optionalDependencies = {}, version } = require('../package.json')

const linux = process.platform === 'linux'
const platform = `${process.platform}-${process.arch}`
// A library for the wrong libc fails to load and harms nothing, so there is no need to know which one it is beforehand.
const names = linux ? [`${platform}-gnu`, `${platform}-musl`] : process.platform === 'win32' ? [`${platform}-msvc`] : [platform]
// In a bundle no module has a file of its own.
const bundled = typeof module.filename !== 'string'

function load() {
  const errors = {}
  for (const place of names.flatMap((name) => [`./quorlock.${name}.node`, `quorlock-${name}`])) {
    try {
      const native = open(place)
      if (native.VERSION === version) return native
      throw new Error(`is of version ${native.VERSION}, not ${version}`)
    } catch (error) {
      if (error.code === 'ERR_DLOPEN_DISABLED') {
        const how = 'start it without --no-addons, or, if it has --permission, with --allow-addons too'
        throw new Error(`quorlock needs a native addon, but addons are disabled in this Node.js process: ${how}`, { cause: error })
      }
      // Deno's own message names the missing permission.
      if (error.name === 'NotCapable') throw error
      errors[place] = error
    }
  }
  throw explained(errors)
}

// What is wrong with the library that fits, or why there is none.
function explained(errors) {
  process.report.excludeNetwork = true // else it asks for the names of all network addresses
  // Deno is built only for glibc, and its report needs a further permission.
  const glibc = linux && ('deno' in process.versions ? '2' : process.report.getReport().header.glibcVersionRuntime)
  const name = linux && !glibc ? names[1] : names[0]
  const [file, own] = [`quorlock.${name}.node`, `quorlock-${name}`]
  const libc = linux ? ` (${glibc ? `glibc ${glibc}` : 'musl or another libc'})` : ''
  const here = `${process.platform} ${process.arch}${libc}, Node ${process.version}`

  for (const place of [`./${file}`, own]) {
    const cause = errors[place]
    if (cause.code === 'MODULE_NOT_FOUND') continue
    const shown = bundled || place === own ? place : join(__dirname, '..', file)
    return new Error(`quorlock's native library does not load on ${here}: ${shown}: ${cause.message.split('\n')[0]}`, { cause })
  }
  if (bundled) {
    return new Error(
      `quorlock has no native library for ${here}: quorlock was bundled, and the library must be in the bundle's directory. Copy ${file} there ` +
        '(esbuild does it with --loader:.node=copy), or leave quorlock out of the bundle (esbuild: --external:quorlock; webpack: externals; ' +
        'Vite: ssr.external; Next.js: serverExternalPackages) and install it where that runs.',
    )
  }
  if (own in optionalDependencies) {
    return new Error(
      `quorlock's native library is missing: the package ${own} is not installed. Install again without --no-optional or --omit=optional; ` +
        'if it is still missing, remove node_modules and the lock file first, which npm may have made for another platform only (npm/cli#4828).',
    )
  }
  const others = Object.keys(optionalDependencies).map((other) => other.slice('quorlock-'.length))
  const only = others.length > 0 ? `, only for ${others.join(', ')}` : ''
  return new Error(`quorlock has no native library for ${here}${only}. Build it there from its source, which needs Rust.`)
}

module.exports = load()
