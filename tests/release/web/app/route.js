// The Next.js application.
import { Client } from 'quorlock'

let client
export const dynamic = 'force-dynamic'
export const GET = () => (client ??= new Client(process.env.LOCKS)).withLock('page', (lease) => new Response(`fencing token ${lease.fence}`))
