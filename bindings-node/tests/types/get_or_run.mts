import { type Client, type Lease, SharedFailureError } from '../../index.mjs'

declare function load(tenant: string): Promise<string | null | undefined>
declare function refresh(tenant: string, fence: number): Promise<string>

export async function token(client: Client, tenant: string): Promise<string> {
  const count: number = await client.getOrRun('count', () => new Map<string, number>().get('count'), () => 0)
  // @ts-expect-error: `make` must return what `read` finds
  await client.getOrRun('token', () => load(tenant), () => count)
  // @ts-expect-error: `make` must not return the empty case
  await client.getOrRun('token', () => load(tenant), () => load(tenant))
  try {
    return await client.getOrRun('token', { wait: 10_000 }, () => load(tenant), (lease) => refresh(tenant, lease.fence))
  } catch (error) {
    throw error instanceof SharedFailureError ? error.cause : error
  }
}

export const stop = (lease: Lease): AbortSignal => AbortSignal.any([lease.signal, lease.wanted])
