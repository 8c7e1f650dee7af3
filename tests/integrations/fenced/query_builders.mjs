// Runs the manual's recipes for Knex and Drizzle. Arguments: the database's URL, and the recipes as JSON.
import assert from 'node:assert/strict'
import { runInThisContext } from 'node:vm'
import { sql } from 'drizzle-orm'
import Knex from 'knex'
import { Client } from 'quorlock'
import { claimFence } from 'quorlock/sql'

const [url, recipes] = process.argv.slice(2)
const [dialect] = url.split(':')
const { drizzle } = await import(dialect === 'mysql' ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres')
const db = drizzle(url)
const knex = Knex({ client: dialect === 'mysql' ? 'mysql2' : 'pg', connection: url })
const client = new Client('memory://builders')
const old = await client.withLock('account', (lease) => lease)

await client.withLock('account', async (lease) => {
  for (const code of Object.values(JSON.parse(recipes))) {
    const recipe = runInThisContext(`async ({ claimFence, db, knex, sql }, lease) => { ${code} }`).bind(null, { claimFence, db, knex, sql })
    await recipe(lease)
    await assert.rejects(recipe(old), { code: 'QUORLOCK_STALE', currentFence: lease.fence })
  }
  // A likely mistake is to use the pool instead of the transaction.
  for (const query of [(text) => knex.raw(text), (text) => db.execute(sql.raw(text))]) {
    await assert.rejects(claimFence({ dialect, query }, lease), { code: 'QUORLOCK_INVALID' })
  }
})
await Promise.all([knex.destroy(), db.$client.end()])
