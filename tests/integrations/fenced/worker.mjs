// The same as worker.py, in Node.js.
import { randomInt } from 'node:crypto'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from 'quorlock'
import { fencedTransaction } from 'quorlock/sql'

const client = new Client(process.env.QUORLOCK_URL, { serverTimeout: 100 })
const [url, freezeAt] = process.argv.slice(2)
const [db, run] = await connect()

async function connect() {
  if (url.startsWith('sqlite')) {
    const db = new (await import('node:sqlite')).DatabaseSync(url.slice('sqlite:///'.length), { timeout: 5_000 })
    return [db, async (sql) => db.prepare(sql).all()]
  }
  if (url.startsWith('mysql')) {
    const db = await (await import('mysql2/promise')).createConnection(url)
    return [db, async (sql) => (await db.query(sql))[0]]
  }
  const db = new (await import('pg')).Client(url)
  await db.connect()
  return [db, async (sql) => (await db.query(sql)).rows]
}

const modes = {
  fenced: (lease, body) => fencedTransaction(db, lease, body),
  overlapping: (lease, body) => fencedTransaction(db, lease, { releaseAfterClaim: true }, body),
  none: (_, body) => body(),
  async plain(_, body) {
    try {
      await run('BEGIN')
      await body()
      await run('COMMIT')
    } catch (error) {
      await run('ROLLBACK')
      throw error
    }
  },
}

async function transfer(lease, mode, freeze) {
  const [source, target] = [randomInt(2), randomInt(2)]
  if (freeze === 'before') process.kill(process.pid, 'SIGSTOP')
  await modes[mode](lease, async () => {
    const [checking] = await run(`SELECT balance FROM checking WHERE id = ${source}`)
    const [savings] = await run(`SELECT balance FROM savings WHERE id = ${target}`)
    await (freeze === 'inside' ? process.kill(process.pid, 'SIGSTOP') : sleep(3))
    await run(`UPDATE checking SET balance = ${checking.balance - 1} WHERE id = ${source}`)
    if (mode === 'overlapping' && randomInt(4) === 0) throw Object.assign(new Error('a rollback'), { code: 'ROLLBACK' })
    await run(`UPDATE savings SET balance = ${savings.balance + 1} WHERE id = ${target}`)
    await run(`INSERT INTO ledger (fence) VALUES (${lease.fence})`)
  })
}

for await (const line of createInterface({ input: process.stdin })) {
  const [mode, setup, count, freezeNumber] = JSON.parse(line)
  await run(setup)
  const freezes = [freezeAt]
  for (let done = 0; done < count; ) {
    try {
      await client.withLock('bank', { ttl: 200 }, async (lease) => {
        await transfer(lease, mode, done === freezeNumber && freezes.pop())
        done++
      })
    } catch (error) {
      if (mode !== 'plain' && !['QUORLOCK_LOST', 'QUORLOCK_STALE', 'QUORLOCK_UNAVAILABLE', 'ROLLBACK'].includes(error.code)) throw error
    }
  }
  console.log('done')
}
