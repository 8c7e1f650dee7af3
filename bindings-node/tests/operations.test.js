'use strict'
// The list of operations is complete, so the tables cover each new method.
const assert = require('node:assert/strict')
const { join } = require('node:path')
const test = require('node:test')
const { exports: entryPoints } = require('../package.json')
const { package_ } = require('./helpers.js')
const { excused, operations } = require('./operations.js')

const isClass = (value) => /^class\b/.test(Function.prototype.toString.call(value))

function membersOf(type) {
  const statics = Object.getOwnPropertyNames(type).filter((key) => typeof type[key] === 'function' && !isClass(type[key]))
  const keys = Reflect.ownKeys(type.prototype).filter((key) => key !== Symbol.for('nodejs.util.inspect.custom'))
  return [...statics, ...keys.map((key) => (key === Symbol.asyncDispose ? 'asyncDispose' : String(key)))]
}

function publicMembers() {
  return Object.entries(entryPoints).flatMap(([path, entry]) => {
    const module = path === '.' ? 'quorlock' : path.slice(2)
    const exported = Object.entries(entry.require ? require(join(package_, entry.require.default)) : {})
    return exported.flatMap(([name, value]) => {
      if (typeof value !== 'function' || name === 'default') return []
      const owner = module === 'quorlock' || name === 'Redlock' ? name : `${module}.${name}`
      return isClass(value) ? membersOf(value).map((member) => `${owner}.${member}`) : [`${module}.${name}`]
    })
  })
}

test('every public member is either listed or excused', () => {
  const members = publicMembers()
  const unexcused = members.filter((member) => !excused.some(([pattern]) => pattern.test(member)))
  assert.deepEqual(new Set(operations.map(({ id }) => id)), new Set(unexcused))
  assert.deepEqual(excused.filter(([pattern]) => !members.some((member) => pattern.test(member))), [])
})
