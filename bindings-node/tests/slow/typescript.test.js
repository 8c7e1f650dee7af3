'use strict'
// What the manual says about TypeScript: its example of a test, and the limit of a drain.
const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const { globSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const test = require('node:test')
const { setImmediate: nextTurn } = require('node:timers/promises')
const ts = require('@typescript/typescript6')
const { Client } = require('../../index.js')
const { package_ } = require('../helpers.js')

test('the example of the guide to testing compiles in strict mode, and passes', (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'quorlock-'))
  t.after(() => rmSync(cwd, { recursive: true }))
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(package_, join(cwd, 'node_modules', 'quorlock'))
  symlinkSync(join(package_, 'node_modules', '@types'), join(cwd, 'node_modules', '@types'))
  const manual = globSync(join(package_, '../docs/*.md')).map((page) => readFileSync(page, 'utf8'))
  const [, example] = /^```ts\n(import assert [^]*?)^```$/m.exec(manual.join('\n'))
  writeFileSync(join(cwd, 'shop.mts'), example)
  const node = (...args) => spawnSync(process.execPath, args, { cwd, env: {}, encoding: 'utf8' })

  const compiled = node(join(package_, 'node_modules/.bin/tsc'), ...'--strict --module node16 --target es2022 --types node --skipLibCheck shop.mts'.split(' '))
  assert.equal(compiled.status, 0, compiled.stdout)
  assert.match(node('--test-reporter=tap', 'shop.mjs').stdout, /^# pass 2\n# fail 0$/m)
})

async function job(client, step, options) {
  await step()
  return await client.withLock('invoice', options, () => 'done')
}

for (const [target, passesLease, outcome] of [['ES2017', false, 'done'], ['ES2016', true, 'done'], ['ES2016', false, 'done']]) {
  test(`during a drain, a holder's next lock ends as ${outcome} in ${target}, ${passesLease ? 'with' : 'without'} \`within\``, async () => {
    const compiled = new Function(`${ts.transpile(String(job), { target: ts.ScriptTarget[target] })}; return job`)()
    const client = new Client(`memory://${target}-${passesLease}`)
    let closed
    const deploy = () => {
      closed = client.close({ drain: 600_000 })
      return nextTurn()
    }
    const ended = client.withLock('order', (lease) => compiled(client, deploy, passesLease ? { within: lease } : {}))
    assert.equal(await ended.catch(({ code }) => code), outcome)
    await closed
  })
}
