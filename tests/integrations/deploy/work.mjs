// The work that test_graceful_shutdown.py puts into the manual's Node.js recipes. work.py describes it.
import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

const log = (event) => appendFileSync('events', `${event}\n`)

export async function work(client, lease) {
  log('begin')
  while (!existsSync('finish')) {
    await sleep(10)
    log(lease.held ? 'held' : 'lost')
  }
  if (lease.held) await client.withLock('audit', () => log('nested'))
  log('end')
  return { fence: lease.fence }
}
