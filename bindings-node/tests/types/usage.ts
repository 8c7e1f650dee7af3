// What users write, for the type checker: `tsc` must accept all of this, and refuse each line under @ts-expect-error.
import {
  Atomic,
  Client,
  type Decision,
  Election,
  FenceGate,
  type Holder,
  type JobBody,
  type JobOutcome,
  Lease,
  Lock,
  type LockInfo,
  QuorlockError,
  type QuorlockErrorCode,
  type QuorlockEvent,
  RateLimit,
  type RateOptions,
  type Reply,
  RunOnce,
  type RwLock,
  Semaphore,
  Transaction,
  version,
} from 'quorlock'
import { subscribe } from 'node:diagnostics_channel'

export async function orders(save: (row: { fence: number; signal: AbortSignal }) => Promise<string>) {
  const client = new Client(['redis://a', 'redis://b', 'redis://c'], { ttl: 10_000, exactKeys: true })
  const saved: string = await client.withLock('orders/42', { wait: 5_000 }, async (lease) =>
    save({ fence: lease.fence, signal: lease.signal }),
  )
  const length: number = await client.withLock('orders/42', () => saved.length)
  const lease: Lease = await client.acquire('orders/42', {
    ttl: 30_000,
    wait: Infinity,
    renew: true,
    maxHold: 60_000,
    label: 'me',
    signal: AbortSignal.timeout(100),
  })
  lease.ensureHeld()
  await lease.confirm()
  const remaining: number = await lease.extend(5_000)
  const exported: string = await lease.export()
  const adopted: Lease = await client.adopt(exported)
  const released: boolean = await adopted.release()
  const maybe: Lease | null = await client.tryAcquire('report')
  // @ts-expect-error: it may be null
  maybe.release()
  // @ts-expect-error: a try has no wait
  await client.tryAcquire('report', { wait: 1 })
  // @ts-expect-error: the name is a string
  await client.acquire(42)
  // @ts-expect-error: only a client makes leases
  new Lease()
  // @ts-expect-error: no such option
  await client.acquire('x', { timeout: 5 })
  // @ts-expect-error: the fence cannot be set
  lease.fence = 1
  for (const { address, up, roundTrip, cause } of await client.ping(1_000)) console.log(address, up, roundTrip, cause)
  await client.close({ drain: 1_000 })
  new Client(new URL('redis://localhost'), { caFile: Buffer.from('PEM'), clientCert: 'PEM', clientKey: new Uint8Array() })
  new Client([new URL('redis://a'), 'redis://b'])
  // @ts-expect-error: a URL is a string or a URL
  new Client(5)
  return { length, remaining, released, version }
}

// A handler passes on what it was given, or not.
export const passed = (client: Client, signal?: AbortSignal, progress?: (count: number) => void) => [
  client.acquire('x', { signal }),
  client.atomic().replace('k', 'list', [], { progress }),
]

export async function scoped() {
  await using client = new Client('redis://localhost')
  await using lease = await client.acquire('x')
  return lease.name
}

export async function updates(client: Client, stream: AsyncIterable<Uint8Array>) {
  const atomic: Atomic = client.atomic()
  const made: boolean = await atomic.compareAndSet('k', null, 'first')
  await atomic.compareAndSet('k', Buffer.from([0]), null, { ttl: 1_000 })
  // @ts-expect-error: absent is null
  await atomic.compareAndSet('k', undefined, 'x')
  const left: bigint | null = await atomic.decrementIfAtLeast('stock', 1, { floor: 10n })
  const full: bigint | null = await atomic.incrementIfAtMost('seats', 1n, 100)
  await atomic.incrementIfAtMost('uploads', 1, 100, { start: 0, ttl: 86_400_000 })
  await atomic.decrementIfAtLeast('budget', 5n, { floor: 0, start: 100n })
  // @ts-expect-error: it may be null
  left + 1n
  const moved: { from: bigint; to: bigint } | null = await atomic.transfer('a', 'b', 5)
  const sum: number = await atomic.transaction(
    ['a', 'b'],
    async (tx: Transaction) => {
      const text: string | undefined = (await tx.get('a'))?.toString()
      const reply: Reply = await tx.read('LRANGE', 'b', 0, -1)
      tx.queue('SET', 'a', 1, 'PX', 5n, Buffer.from('x'))
      return tx.attempt + Number(text) + (Array.isArray(reply) ? reply.length : 0)
    },
    { maxAttempts: 3, wait: 1_000 },
  )
  // @ts-expect-error: of several keys
  await atomic.transaction('a', () => 1)
  const size: number = await atomic.replace('k', 'string', stream, { ttl: 1_000, progress: (n: number) => n })
  await atomic.replace('k', 'string', 'whole')
  await atomic.replace('k', 'set', new Set(['a', 'b']))
  await atomic.replace('k', 'hash', new Map([['f', 'v']]))
  await atomic.replace('k', 'hash', { f: 'v', g: Buffer.from('w') })
  await atomic.replace('k', 'sorted_set', new Map([['m', 1.5]]))
  await atomic.replace('k', 'sorted_set', { m: -Infinity })
  // @ts-expect-error: a score is a number
  await atomic.replace('k', 'sorted_set', { m: 'x' })
  // @ts-expect-error: no such kind
  await atomic.replace('k', 'zset', [])
  const nothing: void = await atomic.fencedSet('k', 'v', 7, { ttl: 1_000 })
  const given: Reply = await atomic.fencedUpdate(['k'], 7, 'return ARGV[1]', [1, 'x'])
  const gate = new FenceGate(1_000)
  gate.admit('k', 7)
  // @ts-expect-error: only a client makes them
  new Atomic()
  return { made, full, moved, sum, size, nothing, given }
}

export function advice(error: unknown): string {
  if (!(error instanceof QuorlockError)) throw error
  const code: QuorlockErrorCode = error.code
  const causes: string[] = error.servers.map(({ address, cause }) => `${address}: ${cause}`)
  switch (code) {
    case 'QUORLOCK_BUSY':
      return `try later: ${error.lockName}`
    case 'QUORLOCK_LOST':
      return `stop; ${error.result}`
    case 'QUORLOCK_STALE':
      return `stop; ${error.currentFence} was seen`
    default:
      return `${error.message} ${causes} ${error.attempts} ${error.elapsed} ${error.outcome} ${JSON.stringify(error)}`
  }
}

export async function jobResults(client: Client): Promise<void> {
  // @ts-expect-error nested calls pass `within`
  const fence: number = await client.withLock('job', (lease) => lease.fence, { reentrant: true, wait: 5 })
  const plain: string | null = await client.runOnce('job', () => 'text', { keep: 1 })
  const text: string | null = await client.runOnce('job', { keep: 1, codec: 'json' }, () => 'text')
  const again: string | null = await client.runOnce('job', { keep: 1, codec: 'json' }).run(() => 'text')
  const bytes: Buffer | null = await client.runOnce('job', () => Uint8Array.of(1), { keep: 1 })
  console.log(fence, plain, text, again, bytes, await client.ping())
}

subscribe('quorlock:warn', (event) => console.warn((event as QuorlockEvent).message))

export async function limited(client: Client, rate: RateOptions): Promise<string> {
  const limiter: RateLimit = client.rateLimit('api', { limit: 100, per: 60_000, burst: 10, batch: 5 })
  const { allowed, remaining, retryAfter, fullAfter, limit }: Decision = await limiter.take()
  if (!allowed) return `${remaining} of ${limit} left, again in ${retryAfter} ms, all in ${fullAfter} ms`
  const both: RateLimit = limiter.plus(client.rateLimit('all', { limit: 5, per: 1_000, strict: true }), 2).plus(limiter)
  const returned: void = await both.giveBack(2)
  await both.giveBack()
  await limiter.take(5)
  await limiter.acquire()
  const taken: Decision = await limiter.acquire(2, { wait: 1_000, signal: AbortSignal.timeout(100) })
  const all: boolean = (await limiter.peek()).allowed && taken.allowed
  await limiter.reset()
  // @ts-expect-error: a limit of what time?
  client.rateLimit('api', { limit: 100 })
  // @ts-expect-error: tokens are a number
  await limiter.take('5')
  // @ts-expect-error: a take does not wait
  await limiter.take(5, { wait: 1_000 })
  // @ts-expect-error: only a client makes limiters
  new RateLimit()
  return `${client.rateLimit('other', rate).name} ${all} ${returned}`
}

export async function uses(client: Client, signal: AbortSignal) {
  await using both = await client.acquireAll(['a', 'b'], { wait: 1_000, signal })
  const names: string[] = both.names
  const some: Lease | null = await client.tryAcquireAll(names)
  const fence: number = await client.withLockAll(['a', 'b'], (lease) => lease.fence)
  // @ts-expect-error: several names
  await client.acquireAll('a')

  const pool: Semaphore = client.semaphore('pool', 4)
  await using permit = await pool.acquire({ label: 'me', signal })
  const holders: Holder[] = await pool.holders()
  const free: number = await client.semaphore('pool', 4, { n: 3 }).available()
  // @ts-expect-error: of how many permits?
  client.semaphore('pool')

  const cache: RwLock = client.rwLock('cache')
  if (free > 0) await pool.acquire()
  const locks: Lock[] = [pool, cache.read, cache.write]
  const read: string = await cache.read.withLock({ wait: 5_000 }, async () => 'value')
  const writer: Lease = await cache.write.acquire()
  const reader: Lease = await writer.downgrade()
  // @ts-expect-error: for reading or for writing?
  await cache.acquire()
  // @ts-expect-error: only a client makes them
  new Lock()

  const election: Election = client.election('sched', { ttl: 3_000, wait: Infinity, label: 'me', lockDelay: 1_000 })
  const term: Lease = await election.campaign({ signal })
  const led: number = await election.run(async (lease) => lease.fence, { signal })
  const leader: LockInfo | null = await election.leader()
  for await (const next of election.watch({ signal })) console.log(next?.fence, next?.holder?.label)
  // @ts-expect-error: the wait is the election's
  await election.campaign({ wait: 5 })

  const options = { keep: 60_000, retryAfter: 1_000, atLeastFor: 1_000 }
  const result: string | null = await client.runOnce('nightly', { ...options, signal }, async () => 'done')
  await client.runOnce('nightly', options, () => {})
  const job: RunOnce = client.runOnce('nightly', options)
  const again: Buffer | null = await job.run((lease) => Buffer.from(lease.name), { signal })
  const kept: Buffer | null | undefined = await job.result()
  await job.forget()
  // @ts-expect-error: how long is it kept?
  client.runOnce('nightly', {})
  const report: { sent: number; at: string } | null = await job.run(async () => ({ sent: 3, at: new Date() }))
  const sent: { sent: number } | null | undefined = await job.result<{ sent: number }>()
  const whole: string | null | undefined = await job.run<string>(async () => 'text')
  const { how, value }: JobOutcome<number> = await job.attempt(() => 42, { signal })
  const ways: 'ran' | 'kept' | 'skipped' = how
  const body: JobBody = () => 'text'
  const bytes: string | Buffer | null = await client.runOnce('nightly', { ...options, busy: 'skip', maxHold: 1_000, maxAttempts: 3 }, body)
  // @ts-expect-error: all callers get a string
  const text: Buffer | null = await job.run(() => 'text')
  // @ts-expect-error: raise or skip
  client.runOnce('nightly', { keep: 1, busy: 'wait' })
  const results = { result, again, kept, report, sent, whole, value, ways, bytes, text }
  return { some, fence, permit, holders, locks, read, reader, term, led, leader, results }
}
