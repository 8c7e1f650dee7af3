import type { Lease, LostReason } from '../../index.mjs'

export function logged(lease: Lease): { name: string; fence: number; held: boolean; remaining: number; lostReason: LostReason | undefined } {
  // @ts-expect-error: the JSON has no methods
  lease.toJSON().release()
  return lease.toJSON()
}
