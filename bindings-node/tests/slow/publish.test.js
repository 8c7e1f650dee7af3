'use strict'
// The packages as users get them: the tarball of `make npm`, and those for a registry, where the native library has its own package.
const assert = require('node:assert/strict')
const { execFile, execFileSync, spawnSync } = require('node:child_process')
const { once } = require('node:events')
const { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } = require('node:fs')
const { createServer } = require('node:http')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { after, test } = require('node:test')
const { promisify } = require('node:util')
const { version } = require('../../package.json')
const { package_, testbed } = require('../helpers.js')

const folder = mkdtempSync(join(tmpdir(), 'quorlock-'))
const published = join(folder, 'published')
after(() => rmSync(folder, { recursive: true }))
const run = (command, args, options) =>
  execFileSync(command, args, { cwd: folder, encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'], ...options })

// The library must have been built already. Packing builds nothing.
const [{ filename, files }] = JSON.parse(run('npm', ['pack', package_, '--ignore-scripts', '--json']))
run(process.execPath, [join(package_, 'platforms.js'), filename, published], { env: { ...process.env, CARGO_TARGET_DIR: folder } })

// Installs quorlock into a new project, and uses it there as both kinds of module.
async function installs(t, ...args) {
  const [bed, project] = [await testbed(t), mkdtempSync(join(folder, 'project-'))]
  writeFileSync(join(project, 'package.json'), '{ "name": "user", "version": "1.0.0" }')
  await promisify(execFile)('npm', ['install', '--no-audit', '--no-fund', ...args], { cwd: project })
  const body = `const client = new Client('${bed.urls[0]}')
    client.withLock('job', async (lease) => console.log(lease.fence > 0, typeof version))`
  writeFileSync(join(project, 'a.cjs'), `const { Client, version } = require('quorlock')\n${body}`)
  writeFileSync(join(project, 'b.mjs'), `import { Client, version } from 'quorlock'\n${body}`)
  for (const script of ['a.cjs', 'b.mjs']) assert.equal(run(process.execPath, [script], { cwd: project }), 'true string\n')
  return project
}

test('the tarball installs into a new project and works', async (t) => {
  for (const part of ['.node', 'LICENSE-MIT', 'index.d.mts']) assert.ok(files.some(({ path }) => path.endsWith(part)), part)
  assert.deepEqual(files.filter(({ path }) => /^(tests|src|node_modules)\//.test(path)), [])
  await installs(t, join(folder, filename), '--offline')
})

test('publint and attw find nothing wrong', () => {
  const tool = (name) => join(package_, 'node_modules', '.bin', name)
  for (const file of readdirSync(published)) assert.match(run(tool('publint'), ['run', join(published, file)]), /All good!/)
  run(tool('attw'), [join(published, filename)]) // fails if it finds something
})

test('npm installs the package of this platform, and the loader reports a missing one', async (t) => {
  const registry = createServer(({ url }, response) => {
    const name = url.slice(1)
    if (name.endsWith('.tgz')) return response.end(readFileSync(join(published, name)))
    const versions = { [version]: manifests.find((manifest) => manifest.name === name) }
    response.end(JSON.stringify({ name, 'dist-tags': { latest: version }, versions }))
  })
  await once(registry.listen(0, '127.0.0.1'), 'listening')
  t.after(() => registry.close())
  const url = `http://127.0.0.1:${registry.address().port}`
  const manifests = readdirSync(published).map((file) => {
    const manifest = JSON.parse(run('tar', ['-xzOf', join(published, file), 'package/package.json']))
    return { ...manifest, dist: { tarball: `${url}/${file}` } }
  })
  const { optionalDependencies } = manifests.find(({ name }) => name === 'quorlock')
  const [own] = Object.keys(optionalDependencies)
  assert.deepEqual(manifests.map(({ name }) => name).sort(), ['quorlock', own])

  const project = await installs(t, 'quorlock', '--registry', url, '--cache', join(folder, 'cache'))
  const modules = join(project, 'node_modules')
  assert.deepEqual(readdirSync(join(modules, 'quorlock')).filter((name) => name.endsWith('.node')), [])
  rmSync(join(modules, own), { recursive: true })
  const { stderr } = spawnSync(process.execPath, ['a.cjs'], { cwd: project, encoding: 'utf8' })
  assert.ok(stderr.includes(`the package ${own} is not installed. Install again without --no-optional`), stderr)
})

test('the repository root has the same exports, for installs from a git URL', () => {
  const [root, own] = [join(package_, '..'), package_].map((path) => JSON.parse(readFileSync(join(path, 'package.json'))))
  const moved = JSON.parse(JSON.stringify(own.exports).replaceAll('"./', '"./bindings-node/'))
  assert.deepEqual(Object.values(root.exports), Object.values(moved))
})

test('a build without Rust explains how to install it', () => {
  const { stderr } = spawnSync(process.execPath, ['build.js'], { cwd: package_, env: { PATH: folder }, encoding: 'utf8' })
  assert.match(stderr, /^quorlock could not be built from its source: there is no cargo\..* Rust 1\.\d+ or later: see https:\/\/rustup\.rs\n$/)
})
