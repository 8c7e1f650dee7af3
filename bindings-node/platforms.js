'use strict'
// Creates the published packages from the tarball of `make npm`: `quorlock` without a native library, and one package per platform with
// only the library, of which npm installs the matching one. It uses the release builds made with `--target`, and the tarball's own library.
// If the manifest has `platformScope`, the platform packages are published in that scope, because npm's spam filter often rejects such names
// without one. `quorlock` depends on them by aliases without the scope, so the loader and bundlers need not know it.
// Usage: node platforms.js TARBALL FOLDER
const { execFileSync } = require('node:child_process')
const { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } = require('node:fs')
const { join, resolve } = require('node:path')

const triples = {
  'linux-x64-gnu': 'x86_64-unknown-linux-gnu',
  'linux-x64-musl': 'x86_64-unknown-linux-musl',
  'linux-arm64-gnu': 'aarch64-unknown-linux-gnu',
  'linux-arm64-musl': 'aarch64-unknown-linux-musl',
  'darwin-arm64': 'aarch64-apple-darwin',
  'darwin-x64': 'x86_64-apple-darwin',
  'win32-x64-msvc': 'x86_64-pc-windows-msvc',
}
/** @type {Record<string, string>} */
const built = { linux: 'libquorlock_node.so', darwin: 'libquorlock_node.dylib', win32: 'quorlock_node.dll' }
const target = process.env.CARGO_TARGET_DIR ?? join(__dirname, '..', 'target')
const profile = process.env.QUORLOCK_PROFILE ?? 'release'

const [tarball, folder] = /** @type {[string, string]} */ (process.argv.slice(2).map((path) => resolve(path)))
rmSync(folder, { recursive: true, force: true })
mkdirSync(folder, { recursive: true })
execFileSync('tar', ['-xzf', tarball, '-C', folder])
const main = join(folder, 'package')
const source = JSON.parse(readFileSync(join(main, 'package.json'), 'utf8'))
const { scripts: _scripts, devDependencies: _devDependencies, platformScope, ...manifest } = source
const { version, license, repository, type, engines } = manifest

/** @param {string} from @param {object} manifest */
function pack(from, manifest) {
  writeFileSync(join(from, 'package.json'), `${JSON.stringify(manifest, null, 2)}\n`)
  execFileSync('npm', ['pack', '--silent', '--pack-destination', folder], { cwd: from, stdio: ['ignore', 'inherit', 'inherit'] })
  rmSync(from, { recursive: true })
}

/** @type {Record<string, string>} */
const optionalDependencies = {}
for (const [platform, triple] of Object.entries(triples)) {
  const [os = '', cpu, libc] = platform.split('-')
  const file = `quorlock.${platform}.node`
  const library = [join(target, triple, profile, /** @type {string} */ (built[os])), join(main, file)].find(existsSync)
  if (library === undefined) {
    console.error(`no quorlock-${platform}: cargo build --profile ${profile} -p quorlock-node --target ${triple}`)
    continue
  }
  const alias = `quorlock-${platform}`
  const name = platformScope ? `${platformScope}/${alias}` : alias
  const own = join(folder, alias)
  mkdirSync(own)
  copyFileSync(library, join(own, file))
  for (const text of ['LICENSE-MIT', 'LICENSE-APACHE', 'LICENSE-THIRD-PARTY']) copyFileSync(join(main, text), join(own, text))
  const description = `The native half of quorlock for ${platform}`
  writeFileSync(join(own, 'README.md'), `# ${name}\n\n${description}. npm installs it with that.\n`)
  const only = { os: [os], cpu: [cpu], ...(os === 'linux' && { libc: [libc === 'gnu' ? 'glibc' : libc] }) }
  if (os === 'win32') copyFileSync(join(__dirname, 'install_on_windows.js'), join(own, 'install.js'))
  const install = os === 'win32' && { files: [file, 'LICENSE-*', 'install.js'], scripts: { preinstall: 'node install.js' } }
  pack(own, { name, version, description, license, repository, type, main: file, files: [file, 'LICENSE-*'], engines, ...only, ...install })
  rmSync(join(main, file), { force: true })
  optionalDependencies[alias] = platformScope ? `npm:${name}@${version}` : version
}
pack(main, { ...manifest, optionalDependencies })
