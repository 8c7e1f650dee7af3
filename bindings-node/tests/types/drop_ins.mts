import { Cluster, Redis } from 'ioredis'
import Redlock, { ExecutionError, type Lock, type Settings } from '../../redlock.mjs'
import { instrument } from '../../telemetry.mjs'

const settings: Partial<Settings> = { retryCount: 0 }
const redlock = new Redlock([new Redis(), new Cluster([]), 'redis://c'], settings)
export const lock: Lock = await (await redlock.acquire(['a'], 1000)).extend(1000)
export const fence: number = await redlock.using(['a'], 1000, async (signal) => signal.fence)
export const votes = (error: unknown) => error instanceof ExecutionError && error.attempts
instrument({ names: (name) => name.slice(0, 3) })
