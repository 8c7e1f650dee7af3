'use strict'
// A program for the test `startup`: startup.js LIBRARY URL. It takes a lock, and prints a line. With the library `none` it only prints.
// From here, `quorlock` would mean this repository instead of the installed package.
const load = require('node:module').createRequire(`${process.env.NODE_PATH}/`)

const [library, url] = process.argv.slice(2)
const report = () => void process.stdout.write('held\n')

if (library === 'quorlock') {
  const { Client } = load('quorlock')
  new Client(url).withLock('startup', report)
} else if (library === 'redlock') {
  const [Redis, Redlock] = [load('ioredis'), load('redlock5').default]
  const redis = new Redis(url)
  new Redlock([redis]).using(['startup'], 30_000, async () => report()).finally(() => redis.disconnect())
} else {
  report()
}
