import { Cluster, Redis } from 'ioredis'
import { createClient } from 'redis'
import { Client } from '../../index.mjs'
import Redlock, { ExecutionError, LockError, Redlock4, type ExecutionResult, type Lock, type Settings } from '../../redlock.mjs'
import { instrument } from '../../telemetry.mjs'

const settings: Partial<Settings> = { retryCount: 0 }
const redlock = new Redlock([new Redis(), new Cluster([]), 'redis://c'], settings)
export const lock: Lock = await (await redlock.acquire(['a'], 1000)).extend(1000)
export const fence: number = await redlock.using(['a'], 1000, async (signal) => signal.fence)
export const votes = (error: unknown) => error instanceof ExecutionError && error.attempts
export const old = new Redlock4([new Redis()]).acquire('a', 1000).then((held) => held.unlock(), (error) => error instanceof LockError)
export const clients: Client[] = [Client.fromRedis(new Redis(), { ttl: 1000 }), Client.fromRedis([createClient()])]
export class Subclass extends Redlock {
  constructor(client: Redis, scripts?: { readonly acquireScript?: string | ((script: string) => string) }) {
    super([client], settings, scripts)
  }

  override async release(held: Lock): Promise<ExecutionResult> {
    return held.expiration === 0 ? { attempts: [], start: Date.now() } : { attempts: (await super.release(held)).attempts }
  }
}
instrument({ names: (name) => name.slice(0, 3) })
