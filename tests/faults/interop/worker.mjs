// What a program of another language meets: worker.mjs URL. run.py says what it is asked.
import { createInterface } from 'node:readline'
import { Client } from 'quorlock'

const client = new Client(process.argv[2], { serverTimeout: 5_000 })
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]()
const take = {
  lock: (name) => client.acquire(name),
  all: (names) => client.acquireAll(names.split(',')),
  permit: (name) => client.semaphore(name, 2).acquire(),
  read: (name) => client.rwLock(name).read.acquire(),
  write: (name) => client.rwLock(name).write.acquire(),
  lead: (name) => client.election(name).campaign(),
  adopt: (text) => client.adopt(text),
}
let lease
for (;;) {
  const { value: line, done } = await lines.next()
  if (done) break
  const [verb, given] = [line.split(' ', 1)[0], line.slice(line.indexOf(' ') + 1)]
  if (verb in take) {
    lease = await take[verb](given)
    console.log('held')
  } else if (verb === 'begin') {
    let ran = false
    const result = await client.runOnce(given, { keep: 60_000 }, async () => {
      ran = true
      console.log('held')
      return (await lines.next()).value.slice('finish '.length)
    })
    console.log(ran ? 'ok' : `done ${result}`)
  } else if (verb === 'leader') {
    console.log((await client.election(given).leader())?.fence ?? 0)
  } else if (verb === 'fence') {
    console.log(lease.fence)
  } else if (verb === 'export') {
    console.log(await lease.export())
  } else {
    console.log(await lease.release())
  }
}
