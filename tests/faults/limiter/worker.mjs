// Hammers a rate limit: worker.mjs URL take|acquire SECONDS LIMIT BURST. run.py says what it tells.
import { once } from 'node:events'
import { Client } from 'quorlock'

const [url, mode, seconds, limit, burst] = process.argv.slice(2)
const client = new Client(url, { serverTimeout: 5_000 })
const limiter = client.rateLimit('api', { limit: Number(limit), per: 1_000, burst: Number(burst) })
await limiter.peek()
console.log('ready')
await once(process.stdin, 'data')
process.stdin.unref()
const end = performance.now() + Number(seconds) * 1_000
let [admitted, decisions] = [0, 0]
while (performance.now() < end) {
  if (mode === 'take') {
    admitted += Number((await limiter.take()).allowed)
    decisions++
  } else {
    admitted += Number((await limiter.acquire()).allowed)
  }
}
console.log(admitted, decisions)
