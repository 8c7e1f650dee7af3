// See work.py.
import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'

const log = (fence, what) => appendFileSync('journal', `${process.env.INSTANCE} ${fence} ${what}\n`)

export async function step(fence, signal) {
  log(fence, 'step')
  await sleep(25, undefined, { signal })
  const finished = existsSync('finish')
  if (finished) log(fence, 'done')
  return !finished
}

export async function observedStep(client, lease) {
  log(lease.fence, lease.held ? 'step' : 'lost')
  await sleep(25)
  if (!existsSync('finish')) return true
  if (existsSync('nest') && lease.held) await client.withLock('audit', () => log(lease.fence, 'nested'))
  log(lease.fence, 'done')
  return false
}
