// The second stage of the pipeline that python/pipeline_take.py begins: adopts each lease, works under it, and gives it on.
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from 'quorlock'

const client = new Client((process.env.REDIS_URLS ?? 'redis://localhost').split(','), { serverTimeout: 2000 })

// The work that needs the lock. The lease is renewed meanwhile, however long it takes.
async function weigh(lease) {
  await sleep(10, undefined, { signal: lease.signal })
}

async function pass(line) {
  const [name, exported] = line.split(' ')
  try {
    const lease = await client.adopt(exported)
    await weigh(lease)
    console.log(name, await lease.export())
  } catch (error) {
    // Too late, or somebody else has it: then the parcel is theirs.
    console.error(`${name}: ${error.code ?? error.name}`)
    process.exitCode = 1
  }
}

const passing = []
for await (const line of createInterface({ input: process.stdin })) passing.push(pass(line))
await Promise.all(passing)
await client.close()
