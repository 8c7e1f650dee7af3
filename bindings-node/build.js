'use strict'
// Builds the native half and puts it beside index.js, with the licences, ready for `npm pack`. QUORLOCK_PROFILE names
// the cargo profile: `ci` is quick to build, `release` is what users get.
const { execFileSync } = require('node:child_process')
const { copyFileSync, readFileSync, renameSync } = require('node:fs')
const { join } = require('node:path')

const profile = process.env.QUORLOCK_PROFILE ?? 'release'

function build() {
  const args = ['build', '--profile', profile, '-p', 'quorlock-node', '--message-format', 'json-render-diagnostics']
  try {
    return execFileSync('cargo', args, {
      cwd: __dirname,
      encoding: 'utf8',
      maxBuffer: 1 << 30,
      stdio: ['ignore', 'pipe', 'inherit'],
    })
  } catch (error) {
    const [, rust] = /rust-version = "(.+)"/.exec(readFileSync(join(__dirname, '..', 'Cargo.toml'), 'utf8'))
    const why = error.code === 'ENOENT' ? 'there is no cargo' : 'cargo has failed'
    console.error(`quorlock could not be built from its source: ${why}. That needs a C compiler and Rust ${rust} or later: see https://rustup.rs`)
    process.exit(1)
  }
}

const [library] = build()
  .split('\n')
  .filter((line) => line.startsWith('{'))
  .map((line) => JSON.parse(line))
  .filter(({ reason, target }) => reason === 'compiler-artifact' && target.name === 'quorlock_node')
  .flatMap(({ filenames }) => filenames)
  .filter((name) => /\.(so|dylib|dll)$/.test(name))

process.report.excludeNetwork = true
const libc = { linux: process.report.getReport().header.glibcVersionRuntime ? '-gnu' : '-musl', win32: '-msvc' }
const addon = join(__dirname, `quorlock.${process.platform}-${process.arch}${libc[process.platform] ?? ''}.node`)
// Renamed into place: a process that has the old one loaded keeps it.
copyFileSync(library, `${addon}.new`)
renameSync(`${addon}.new`, addon)
for (const license of ['LICENSE-MIT', 'LICENSE-APACHE', 'LICENSE-THIRD-PARTY']) {
  copyFileSync(join(__dirname, '..', license), join(__dirname, license))
}
console.log(`${addon} (${profile})`)
