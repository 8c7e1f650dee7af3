'use strict'
// A bundled service finds the native library, although only the bundle is deployed.
const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, realpathSync, renameSync, rmSync, writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const test = require('node:test')
const { promisify } = require('node:util')
const webpack = require('webpack')
const { version } = require('../../package.json')
const { package_, testbed } = require('../helpers.js')

const esbuild = join(package_, 'node_modules', '.bin', 'esbuild')
const parts = ['index.js', 'index.mjs', 'sql.mjs', 'package.json', 'lib']
const library = readdirSync(package_).find((name) => name.endsWith('.node'))

// Creates a project with quorlock installed. With `asPackage`, the library is in the platform's package, as after `npm install`.
function project(t, asPackage) {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'quorlock-')))
  t.after(() => rmSync(folder, { recursive: true }))
  const installed = join(folder, 'node_modules', 'quorlock')
  for (const part of [...parts, library]) cpSync(join(package_, part), join(installed, part), { recursive: true })
  if (asPackage) {
    const name = library.replace(/\.node$/, '').replace('.', '-')
    const own = join(folder, 'node_modules', name)
    mkdirSync(own)
    writeFileSync(join(own, 'package.json'), JSON.stringify({ name, version, main: library }))
    renameSync(join(installed, library), join(own, library))
  }
  writeFileSync(join(folder, 'app.mjs'), `
    import { fencedUpdate } from 'quorlock/sql'
    import { Client, FenceGate, version } from 'quorlock'
    const client = new Client(process.argv[2], { serverTimeout: 1_000 })
    client.withLock('job', (lease) => console.log(lease.fence > 0, typeof fencedUpdate, typeof version))
  `)
  return folder
}

// Moves a bundler's output to a folder without the project.
function deploy(t, out) {
  const deployed = realpathSync(mkdtempSync(join(tmpdir(), 'quorlock-')))
  t.after(() => rmSync(deployed, { recursive: true }))
  cpSync(out, deployed, { recursive: true })
  rmSync(out, { recursive: true })
  return deployed
}

// Bundles the project with esbuild. Returns esbuild's messages and the deployed folder.
function bundle(t, folder, format, ...options) {
  const out = join(folder, `out-${format}`)
  const args = ['app.mjs', '--bundle', '--platform=node', `--format=${format}`, `--outdir=${out}`, ...options]
  const { status, stderr } = spawnSync(esbuild, args, { cwd: folder, encoding: 'utf8' })
  if (status !== 0) return { stderr }
  if (format === 'esm') writeFileSync(join(out, 'package.json'), '{ "type": "module" }')
  return { stderr, deployed: deploy(t, out) }
}

const run = (deployed, url, file = 'app.js') => spawnSync(process.execPath, [file, url], { cwd: deployed, encoding: 'utf8' })
const works = ({ stdout, stderr }) => assert.deepEqual([stdout, stderr], ['true function string\n', ''])

for (const format of ['cjs', 'esm']) {
  test(`${format}: the bundler copies the library`, async (t) => {
    const bed = await testbed(t)
    for (const asPackage of [false, true]) {
      const folder = project(t, asPackage)
      const { stderr, deployed } = bundle(t, folder, format, '--loader:.node=copy')
      assert.doesNotMatch(stderr, /warning/i)
      rmSync(folder, { recursive: true })
      mkdirSync(folder)
      works(run(deployed, bed.urls[0]))
    }
  })

  test(`${format}: quorlock is external, and installed where the bundle runs`, async (t) => {
    const bed = await testbed(t)
    const folder = project(t)
    const { deployed } = bundle(t, folder, format, '--external:quorlock')
    renameSync(join(folder, 'node_modules'), join(deployed, 'node_modules'))
    works(run(deployed, bed.urls[0]))
  })

  test(`${format}: a missing library is reported with advice`, (t) => {
    const { stderr } = bundle(t, project(t), format)
    assert.match(stderr, /No loader is configured for ".node" files.*\n.*\n.*\n.*or external/)
    // The library was copied, but not deployed.
    const { deployed } = bundle(t, project(t), format, '--loader:.node=copy')
    for (const name of readdirSync(deployed)) if (name.endsWith('.node')) rmSync(join(deployed, name))
    const ran = run(deployed, 'redis://127.0.0.1:1')
    assert.match(ran.stderr, /quorlock has no native library for[^]*--loader:\.node=copy[^]*--external:quorlock/)
    assert.doesNotMatch(ran.stderr, /npm\/cli/)
  })
}

// Bundles the project with webpack, without any configuration for native libraries.
async function packed(t, folder, filename, options) {
  const output = { path: join(folder, 'out'), filename }
  const compiler = webpack({ mode: 'production', target: 'node26', context: folder, entry: './app.mjs', output, ...options })
  const stats = await promisify(compiler.run).call(compiler)
  await promisify(compiler.close).call(compiler)
  assert.equal(stats.toString({ all: false, errors: true, warnings: true }), '')
  return deploy(t, output.path)
}

test('webpack copies the library by itself', async (t) => {
  const bed = await testbed(t)
  for (const [asPackage, file] of [[false, 'app.js'], [true, 'server/main/app.js']]) {
    const folder = project(t, asPackage)
    const deployed = await packed(t, folder, file)
    assert.ok(!readFileSync(join(deployed, file), 'utf8').includes(folder), 'it works elsewhere, too')
    rmSync(join(folder, 'node_modules'), { recursive: true })
    works(run(deployed, bed.urls[0], file))
  }
})

test('webpack: quorlock is external, and installed where the bundle runs', async (t) => {
  const [bed, folder] = [await testbed(t), project(t)]
  const externals = { quorlock: 'commonjs quorlock', 'quorlock/sql': 'commonjs quorlock/sql' }
  const deployed = await packed(t, folder, 'app.js', { externals })
  renameSync(join(folder, 'node_modules'), join(deployed, 'node_modules'))
  works(run(deployed, bed.urls[0]))
})

for (const format of ['cjs', 'es']) {
  test(`Vite, ${format}: the library is found beside the bundle, or in what is installed there`, async (t) => {
    const [bed, folder, file] = [await testbed(t), project(t), format === 'es' ? 'app.mjs' : 'app.cjs']
    const { build } = await import('vite')
    const rollupOptions = { output: { format, entryFileNames: file } }
    await build({ root: folder, logLevel: 'error', ssr: { noExternal: true }, build: { ssr: 'app.mjs', outDir: 'out', rollupOptions } })
    const deployed = deploy(t, join(folder, 'out'))
    const { stderr } = run(deployed, 'redis://127.0.0.1:1', file)
    assert.ok(stderr.includes(`Copy ${library} there`) && stderr.includes('Vite: ssr.external'), stderr)
    cpSync(join(package_, library), join(deployed, library))
    works(run(deployed, bed.urls[0], file))
    rmSync(join(deployed, library))
    renameSync(join(folder, 'node_modules'), join(deployed, 'node_modules'))
    works(run(deployed, bed.urls[0], file))
  })
}

test('an ES module that is not bundled is unaffected', () => {
  const script = `
    const sql = await import('quorlock/sql')
    await import('quorlock')
    console.log(typeof globalThis.require, Object.keys(sql).join(), sql.default === (await import('./lib/sql.js')).default)`
  const args = ['--input-type=module', '-']
  const { stdout, stderr } = spawnSync(process.execPath, args, { cwd: package_, input: script, encoding: 'utf8' })
  assert.deepEqual([stdout, stderr], ['undefined claimFence,createFenceTable,default,fencedTransaction,fencedUpdate,fencedUpsert,module.exports,pruneFences true\n', ''])
})

test('the library is found in an installed package that has lost its manifest, as in the standalone output of Next.js', async (t) => {
  const [bed, folder] = [await testbed(t), project(t)]
  const { deployed } = bundle(t, folder, 'cjs', '--conditions=production')
  cpSync(join(package_, library), join(deployed, 'node_modules', 'quorlock', library))
  works(run(deployed, bed.urls[0]))
})

test('the library is found if Node itself runs with the conditions of a bundler', async (t) => {
  const [bed, folder] = [await testbed(t), project(t, true)]
  for (const condition of ['production', 'development']) {
    works(spawnSync(process.execPath, [`--conditions=${condition}`, 'app.mjs', bed.urls[0]], { cwd: folder, encoding: 'utf8' }))
  }
})

test('two copies of the package recognize the same errors', (t) => {
  const [first, second] = [project(t), project(t)].map((folder) => require(join(folder, 'node_modules/quorlock/lib/error.js')).QuorlockError)
  class Own extends second {}
  const error = new first({ message: 'busy' })
  assert.deepEqual([error instanceof second, error instanceof Own, new Own({}) instanceof first], [true, false, true])
  for (const other of [new Error('busy'), null, 'busy']) assert.ok(!(other instanceof first))
})
