// The same as transparency_worker.py, in Node.js. The transaction is the manual's recipe, with and without its claim.
import { runInThisContext } from 'node:vm'
import { Client } from 'quorlock'
import { claimFence, fencedTransaction } from 'quorlock/sql'
import { ABORT, dialect, libraries } from './transparency_libraries.mjs'

const [library, , json] = process.argv.slice(2)
const script = JSON.parse(json)
const isSqlite = dialect === 'sqlite'
const db = await libraries[library]()
const other = await libraries[{ postgresql: 'pg', mysql: 'mysql2', sqlite: library }[dialect]]()
const rival = (sql) => other.rows(other.names.pool ?? other.names.db, sql)

async function write(step) {
  for (const sql of script[step]) await rival(sql)
}

function transaction(lease, body) {
  const names = { ...db.names, body, lease, ...(lease ? { claimFence, fencedTransaction } : { claimFence() {}, fencedTransaction: plainTransaction }) }
  const [handle] = script.recipe.match(/\btx\b|\btransaction(?=\))|\bconnection\b/)
  const code = script.recipe.replace(/(^ +.*account.*\n)+/m, `return body(${handle})\n`).replace('return body(connection)', 'await body(connection)')
  return runInThisContext(`async ({ ${Object.keys(names)} }) => { ${code} }`)(names)
}

async function plainTransaction(source, _, body) {
  const tx = await (source.getConnection?.() ?? source.connect?.() ?? source)
  await db.rows(tx, 'BEGIN')
  try {
    await body(tx)
    await db.rows(tx, 'COMMIT')
  } catch (error) {
    await db.rows(tx, 'ROLLBACK')
    throw error
  } finally {
    tx.release?.()
  }
}

const OWN_ERROR = new Error('own error')
const spend = async (tx, amount) => db.add(tx, await db.load(tx, true), amount)
const save = async (tx, wallet) => ((await db.addIfCurrent(tx, wallet, 100)) ? 'saved' : 'refused')
const amounts = async (tx, high) => (await db.purchases(tx, 1, high)).map(({ amount }) => amount).toSorted()
const exception = (tx) => spend(tx, 1000).then(() => Promise.reject(OWN_ERROR))

const operations = {
  async 'row lock'(tx) {
    const wallet = await db.load(tx, true)
    if (isSqlite) await db.add(tx, wallet, 0) // Only a write takes a lock there.
    const refusal = await rival(isSqlite ? 'UPDATE wallet SET id = 1' : 'SELECT id FROM wallet FOR UPDATE NOWAIT').catch((error) => error)
    await db.add(tx, wallet, 100)
    return /lock/i.test(refusal.message) && 'rival is blocked'
  },
  'outdated version': save,
  'current version': async (tx) => save(tx, await db.load(tx, true)),
  'filtered eager load': (tx) => amounts(tx, 8),
  'read behind a row lock': (tx) => db.load(tx, true).then(() => amounts(tx, 10)),
  async savepoints(tx) {
    await spend(tx, 100)
    await db.savepoint(tx, exception).catch((error) => error === OWN_ERROR || Promise.reject(error))
    await db.savepoint(tx, (inner) => spend(inner, 10))
    return null
  },
  async 'type converter'(tx) {
    const { credit } = await db.load(tx)
    return typeof credit === 'bigint' && String(credit)
  },
  'rollback signal': (tx) => spend(tx, 100).then(() => db.signalRollback(tx)).then(() => 'rolled back'),
  exception,
  'snapshot export and xmin': (tx) => spend(tx, 100).then(async () => (await db.rows(tx, script['own rows'])).length),
}

async function run(operation, lease) {
  await write('reset')
  let earlier
  await transaction(undefined, async (tx) => void (earlier = await db.load(tx)))
  await write('before')
  if (isSqlite) await write('during')
  let result = 'rolled back'
  try {
    await transaction(lease, async (tx) => {
      if (!isSqlite) await write('during')
      result = await operations[operation](tx, earlier)
    })
  } catch (error) {
    if (error === OWN_ERROR) result = error.message
    else if (db.isVersionError?.(error)) result = 'refused'
    else if (error !== ABORT && !db.isSignal?.(error)) throw error
  }
  return { result, spent: Number((await rival('SELECT spent FROM wallet'))[0].spent) }
}

await new Client('memory://orders', { ttl: 600_000 }).withLock('orders/42', async (held) => {
  for (const lease of [undefined, held]) {
    const results = {}
    for (const operation of script.operations) results[operation] = await run(operation, lease)
    console.log(JSON.stringify(results))
  }
})
process.exit()
