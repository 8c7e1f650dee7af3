// A service with a standby: run it twice or more. One leads, and ticks once a second; when it dies, freezes or resigns (SIGTERM)
// the next one leads. The term goes with each tick, so one that a former leader is late with is refused.
//
//     node leader_standby.js [name]
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from 'quorlock'

const name = process.argv[2] ?? `${process.pid}`
const urls = (process.env.REDIS_URLS ?? 'redis://localhost').split(',')
const client = new Client(urls)
// The servers of a quorum share no data, so the ticks need a client for one server.
const data = new Client(urls[0])
const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())

async function tick(term) {
  try {
    await data.atomic().fencedUpdate(['ticks'], term, "return redis.call('RPUSH', KEYS[1], ARGV[1])", [`${term} ${name}`])
    console.log('tick')
  } catch (error) {
    // A short outage is no reason to resign.
    if (error.code !== 'QUORLOCK_UNAVAILABLE') throw error
    console.error(error.message)
  }
}

async function lead(lease) {
  console.log(`leading term ${lease.fence}`)
  // Aborts when the term is over, or we are to stop.
  const signal = AbortSignal.any([lease.signal, stop.signal])
  for (;;) {
    await tick(lease.fence)
    await sleep(1_000, undefined, { signal })
  }
}

try {
  // After a lost term it stands by for the next one.
  await client.election('scheduler', { ttl: 3_000, label: name }).run(lead, { signal: stop.signal })
} catch (error) {
  if (!stop.signal.aborted) throw error
  console.log('stopped')
}
await Promise.all([client.close(), data.close()])
