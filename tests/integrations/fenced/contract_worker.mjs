// The same as contract_worker.py, in Node.js. The last argument is the package that has the SQLite drivers.
import { readSync, writeSync } from 'node:fs'
import { createRequire } from 'node:module'
import { DatabaseSync } from 'node:sqlite'
import { runInThisContext } from 'node:vm'
import { Client, QuorlockError } from 'quorlock'
import { claimFence, fencedTransaction } from 'quorlock/sql'
import { openPrisma } from './prisma.mjs'

const [library, url, variants, sqlitePackage] = process.argv.slice(2)
const [dialect] = url.split(':')
const isMysql = dialect === 'mysql'
const require = createRequire(import.meta.url)
const locks = new Client(process.env.QUORLOCK_URL, { ttl: 600_000, serverTimeout: 10_000 })
const SELECT = 'SELECT balance FROM account'

function readLine() {
  let line = ''
  for (const byte = Buffer.alloc(1); readSync(0, byte) === 1 && byte[0] !== 10; ) line += byte
  return line
}
const reply = (text) => writeSync(1, `> ${text}\n`)
const stallingAmount = {
  valueOf() {
    reply('stalled')
    readLine()
    return 1
  },
}

const driver = (names, db) => ({ ...names, outside: db, load: () => (db.prepare && !db.query ? db.prepare(SELECT).get() : db.query(SELECT)) })
const sqlite = (db) => driver({ db }, db)
const pooled = (pool) => driver({ pool }, pool)
const sqlitePath = url.slice('sqlite:///'.length)

// Each returns the names that its recipe uses, a function that loads the account, and what runs SQL outside a transaction.
const libraries = {
  pg: () => pooled(new (require('pg').Pool)({ connectionString: url })),
  mysql2: () => pooled(require('mysql2/promise').createPool(url)),
  async 'mysql2 with a prepared claim'() {
    const connection = await require('mysql2/promise').createConnection(url)
    return { connection, load: () => connection.execute(SELECT), query: (text) => connection.execute(text) }
  },
  'better-sqlite3': () => sqlite(new (createRequire(sqlitePackage)('better-sqlite3'))(sqlitePath)),
  'node:sqlite': () => sqlite(new DatabaseSync(sqlitePath, { timeout: 5_000 })),
  Knex() {
    const knex = require('knex')({ client: isMysql ? 'mysql2' : 'pg', connection: url })
    return { knex, load: () => knex('account').first(), query: (text) => knex.raw(text) }
  },
  Drizzle() {
    const { eq, sql } = require('drizzle-orm')
    const { mysqlTable, pgTable, int, integer = int } = require(isMysql ? 'drizzle-orm/mysql-core' : 'drizzle-orm/pg-core')
    const account = (mysqlTable ?? pgTable)('account', { id: integer().primaryKey(), balance: integer() })
    const db = require(isMysql ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres').drizzle(url)
    return { db, account, eq, sql, load: () => db.select().from(account), query: (text) => db.execute(sql.raw(text)) }
  },
  Kysely() {
    const { Kysely, MysqlDialect, PostgresDialect, sql } = require('kysely')
    const pool = isMysql ? require('mysql2').createPool(url) : new (require('pg').Pool)({ connectionString: url })
    const db = new Kysely({ dialect: new (isMysql ? MysqlDialect : PostgresDialect)({ pool }) })
    return { db, sql, load: () => db.selectFrom('account').selectAll().execute(), query: (text) => sql.raw(text).execute(db) }
  },
  async TypeORM() {
    const { DataSource, EntitySchema } = require('typeorm')
    const Account = new EntitySchema({ name: 'account', columns: { id: { type: 'int', primary: true }, balance: { type: 'int' } } })
    const dataSource = await new DataSource({ type: isMysql ? 'mysql' : 'postgres', url, entities: [Account] }).initialize()
    return { dataSource, Account, load: () => dataSource.manager.findOneBy(Account, { id: 1 }), query: (text) => dataSource.query(text) }
  },
  Sequelize() {
    const { DataTypes, Sequelize } = require('sequelize')
    const sequelize = new Sequelize(url, { logging: false })
    const Account = sequelize.define('account', { balance: DataTypes.INTEGER }, { freezeTableName: true, timestamps: false })
    return { sequelize, Account, load: () => Account.findByPk(1), query: (text) => sequelize.query(text) }
  },
  async MikroORM() {
    const { EntitySchema, MikroORM } = require(`@mikro-orm/${dialect}`)
    const Account = new EntitySchema({ name: 'Account', properties: { id: { type: 'number', primary: true }, balance: { type: 'number' } } })
    const em = (await MikroORM.init({ clientUrl: url, entities: [Account] })).em.fork()
    return { em, Account, load: () => em.findOne(Account, 1), query: (text) => em.execute(text) }
  },
  Prisma() {
    const prisma = openPrisma(url, 'model account {\n  id Int @id\n  balance Int\n}')
    return { prisma, load: () => prisma.account.findFirst(), query: (text) => prisma.$queryRawUnsafe(text) }
  },
}

class OwnError extends Error {}

async function fail(tx) {
  await tx?.flush?.()
  throw new OwnError()
}

const { load, query, outside = { dialect, query }, ...names } = { claimFence, fencedTransaction, fail, ...(await libraries[library]()) }
const run = (variant, lease, amount) => runInThisContext(`async ({ ${Object.keys(names)} }, lease, amount) => { ${JSON.parse(variants)[variant]} }`)(names, lease, amount)
const leases = []
const commands = {
  acquire: async () => leases.unshift(await locks.acquire('account', { renew: false })),
  load,
  stall: () => run('deposit', leases[0], stallingAmount),
  'claim outside': () => claimFence(outside, leases[0]),
}

for (let command = readLine(); command; command = readLine()) {
  try {
    await (commands[command] ?? (() => run(command, leases[0], 1)))()
    reply('ok')
  } catch (error) {
    if (!(error instanceof OwnError || error instanceof QuorlockError)) throw error
    reply(error.kind ?? 'own error')
  }
}
