// Adds a BullMQ job for each ID on stdin.
import { createInterface } from 'node:readline'
import { Queue } from 'bullmq'

const queue = new Queue('accounts', { connection: { url: process.env.BROKER_URL } })
for await (const jobId of createInterface({ input: process.stdin })) await queue.add('settle', { account: 42 }, { jobId })
await queue.close()
