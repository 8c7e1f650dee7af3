'use strict'
// The package: declarations that tell the truth, a loader that explains itself.
const assert = require('node:assert/strict')
const { execFileSync, spawnSync } = require('node:child_process')
const { cpSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const test = require('node:test')
const ts = require('@typescript/typescript6')
const quorlock = require('../index.js')
const { types } = require('../lib/options.js')
const { package_, testbed } = require('./helpers.js')

const library = readdirSync(package_).find((name) => name.endsWith('.node'))

function folder(t) {
  const path = mkdtempSync(join(tmpdir(), 'quorlock-'))
  t.after(() => rmSync(path, { recursive: true }))
  return path
}

test('index.d.ts declares what there is, and nothing else', () => {
  const file = join(package_, 'index.d.ts')
  const source = ts.createSourceFile(file, readFileSync(file, 'utf8'), ts.ScriptTarget.Latest)
  const exported = []
  for (const statement of source.statements) {
    if (ts.isVariableStatement(statement)) exported.push(...statement.declarationList.declarations.map((d) => d.name.text))
    if (ts.isFunctionDeclaration(statement)) exported.push(statement.name.text)
    if (!ts.isClassDeclaration(statement)) continue
    exported.push(statement.name.text)
    const isStatic = ({ modifiers }) => modifiers?.some(({ kind }) => kind === ts.SyntaxKind.StaticKeyword)
    for (const { name } of statement.members.filter(isStatic)) assert.equal(typeof quorlock[statement.name.text][name.text], 'function')
    const members = statement.members.filter((member) => member.name && !isStatic(member))
    const declared = new Set(members.map(({ name }) => (ts.isComputedPropertyName(name) ? 'Symbol.asyncDispose' : name.text)))
    const { prototype } = quorlock[statement.name.text]
    const present = Reflect.ownKeys(prototype)
      .filter((key) => key !== 'constructor' && key !== Symbol.for('nodejs.util.inspect.custom'))
      .map((key) => (key === Symbol.asyncDispose ? 'Symbol.asyncDispose' : key))
    if (statement.name.text === 'QuorlockError') {
      // The rest are own properties of each error.
      const error = (() => { try { new quorlock.Client([]) } catch (error) { return error } })()
      present.push(...Object.keys(error), 'result')
    }
    assert.deepEqual([...declared].sort(), present.sort(), statement.name.text)
  }
  assert.deepEqual(exported.sort(), Object.keys(quorlock).sort())
})

test('what may be left out may also be undefined', () => {
  const options = ['index.d.ts', 'sql.d.ts'].flatMap((name) => {
    const source = ts.createSourceFile(name, readFileSync(join(package_, name), 'utf8'), ts.ScriptTarget.Latest, true)
    return source.statements.filter((s) => ts.isInterfaceDeclaration(s) && /Options$|^FencedUpdate$/.test(s.name.text))
  })
  const optional = options.flatMap(({ members }) => members.filter((member) => member.questionToken))
  assert.ok(options.length > 15 && optional.length > 40, `${options.length} types, ${optional.length} options`)
  assert.deepEqual(optional.map((member) => member.getText()).filter((text) => !text.endsWith(' | undefined')), [])
})

test('an option that is undefined is not given', async (t) => {
  const bed = await testbed(t)
  const none = (kind, given) => ({ ...Object.fromEntries(Object.keys(types[kind]).map((name) => [name, undefined])), ...given })
  const client = new quorlock.Client(bed.urls, none('client'))
  for (const lock of [client.semaphore('pool', 2, none('semaphore')), client.rwLock('cache').read]) {
    assert.equal(await (await lock.acquire(none('lock'))).release(), true)
    assert.equal(await (await lock.tryAcquire(none('tryLock'))).release(), true)
  }
  const election = client.election('scheduler', none('election'))
  assert.equal(await (await election.campaign(none('wait'))).release(), true)
  assert.equal(String(await client.runOnce('job', none('runOnceNow', { keep: 60_000 }), () => 'ran')), 'ran')
  assert.equal((await client.runOnce('job', none('runOnce', { keep: 60_000 })).attempt(() => 'again')).how, 'kept')
  assert.equal((await client.rateLimit('mail', none('rate', { limit: 5, per: 1_000 })).acquire(1, none('take'))).allowed, true)
  const atomic = client.atomic()
  assert.equal(await atomic.compareAndSet('stock', null, '5', none('write')), true)
  assert.equal(await atomic.incrementIfAtMost('stock', 1, 9, none('increment')), 6n)
  assert.equal(await atomic.decrementIfAtLeast('stock', 1, none('decrement')), 5n)
  assert.equal(await atomic.transaction(['stock'], () => 3, none('transaction')), 3)
  assert.equal(await atomic.replace('members', 'list', ['a'], none('replace')), 1)
  await client.close(none('close'))
})

test('an ES module has the same classes', async () => {
  const module = await import('../index.mjs')
  assert.deepEqual({ ...module }, quorlock)
})

test('o63_the_loader_says_what_is_wrong', (t) => {
  const copy = folder(t)
  for (const part of ['index.js', 'lib']) cpSync(join(package_, part), join(copy, part), { recursive: true })
  const load = (...others) => {
    const optionalDependencies = Object.fromEntries(others.map((name) => [name, quorlock.version]))
    writeFileSync(join(copy, 'package.json'), JSON.stringify({ ...require('../package.json'), optionalDependencies }))
    const script = `try { require(${JSON.stringify(copy)}) } catch (error) { console.log(error.message) }`
    return execFileSync(process.execPath, ['-e', script], { encoding: 'utf8' })
  }
  const here = `${process.platform} ${process.arch}`
  assert.ok(load().startsWith(`quorlock has no native library for ${here}`))
  assert.match(load('quorlock-sunos-sparc', 'quorlock-aix-ppc64'), /, only for sunos-sparc, aix-ppc64\. Build it .* needs Rust/)
  writeFileSync(join(copy, library), 'this is no library')
  const broken = load()
  assert.ok(broken.includes(`does not load on ${here}`) && broken.includes(`${join(copy, library)}: `), broken)
  if (process.platform === 'linux') assert.match(broken, /\((glibc 2\.|musl).*(invalid ELF header|file too short)/)
})

test('a Node that may load no native library is told which flag does it', () => {
  const load = (...flags) => spawnSync(process.execPath, [...flags, '-p', 'require(".").version'], { cwd: package_, encoding: 'utf8' })
  const model = ['--permission', '--experimental-permission'].find((flag) => process.allowedNodeEnvironmentFlags.has(flag))
  const permission = [model, '--allow-fs-read=*']
  for (const flags of [['--no-addons'], permission]) {
    const { stderr } = load(...flags)
    assert.match(stderr, /Error: quorlock needs a native addon.*without --no-addons.*with --allow-addons/)
    assert.doesNotMatch(stderr, /install again/)
  }
  assert.equal(load(...permission, '--allow-addons').stdout, `${quorlock.version}\n`)
})

test('a library of another version is not used', (t) => {
  const copy = folder(t)
  for (const part of ['index.js', 'lib']) cpSync(join(package_, part), join(copy, part), { recursive: true })
  cpSync(require.resolve(`../${library}`), join(copy, library))
  writeFileSync(join(copy, 'package.json'), JSON.stringify({ ...require('../package.json'), version: '0.0.1' }))
  const { stderr } = spawnSync(process.execPath, ['-e', `require(${JSON.stringify(copy)})`], { encoding: 'utf8' })
  assert.ok(stderr.includes(`${library}: is of version ${quorlock.version}, not 0.0.1`), stderr)
})

test('one version for everything', () => {
  const { version } = JSON.parse(readFileSync(join(package_, 'package.json')))
  assert.equal(require('../lib/native.js').VERSION, version)
  assert.equal(quorlock.version, version)
})
