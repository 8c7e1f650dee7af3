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
