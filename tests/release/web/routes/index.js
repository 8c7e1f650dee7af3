// The Nitro application.
import { defineEventHandler } from 'h3'
import { Client } from 'quorlock'

const client = new Client(process.env.LOCKS)
export default defineEventHandler(() => client.withLock('page', (lease) => `fencing token ${lease.fence}`))
