// The steps of transparency_worker.mjs, in each library's own terms. Every library converts a wallet's BIGINT `credit` to a BigInt.
import { createRequire } from 'node:module'
import { DatabaseSync } from 'node:sqlite'
import { openPrisma } from './prisma.mjs'

const [, url, , sqlitePackage] = process.argv.slice(2)
export const [dialect] = url.split(':')
const isMysql = dialect === 'mysql'
const require = createRequire(import.meta.url)
const sqlitePath = url.slice('sqlite:///'.length)

// The rollback signal of a library that has none. It is not an Error.
export const ABORT = Symbol('abort')

const typeCast = (field, next) => (field.type === 'LONGLONG' ? BigInt(field.string()) : next())
const types = { getTypeParser: (oid, format) => (oid === 20 ? BigInt : require('pg').types.getTypeParser(oid, format)) }
const settings = isMysql ? { uri: url, typeCast } : { connectionString: url, types }
const createPool = () => (isMysql ? require('mysql2').createPool(settings) : new (require('pg').Pool)(settings))
const rowsOf = (result) => result.rows ?? result[0]
const countOf = (result) => result.rowCount ?? result.changes ?? result[0].affectedRows
const next = (wallet, amount) => ({ spent: wallet.spent + amount, version: wallet.version + 1 })

// Every step as SQL. `names` are those that the recipe uses.
function withSql(names, query = (tx, sql) => tx.query(sql)) {
  const rows = async (tx, sql) => rowsOf(await query(tx, sql))
  return {
    names,
    rows,
    load: async (tx, lock) => (await rows(tx, `SELECT * FROM wallet ${lock && dialect !== 'sqlite' ? 'FOR UPDATE' : ''}`))[0],
    add: (tx, { spent }, amount) => query(tx, `UPDATE wallet SET spent = ${spent} + ${amount}`),
    addIfCurrent: async (tx, { spent, version }, amount) =>
      countOf(await query(tx, `UPDATE wallet SET spent = ${spent} + ${amount}, version = version + 1 WHERE version = ${version}`)),
    async purchases(tx, low, high) {
      const found = await rows(tx, `SELECT amount FROM wallet JOIN purchase ON wallet_id = wallet.id AND amount BETWEEN ${low} AND ${high}`)
      return found.map(({ amount }) => ({ amount: Number(amount) }))
    },
    async savepoint(tx, body) {
      await query(tx, 'SAVEPOINT mine')
      try {
        await body(tx)
      } catch (error) {
        await query(tx, 'ROLLBACK TO SAVEPOINT mine')
        throw error
      }
      await query(tx, 'RELEASE SAVEPOINT mine')
    },
    signalRollback: () => Promise.reject(ABORT),
  }
}

const sqlite = (db) => withSql({ db }, (tx, sql) => (sql.startsWith('SELECT') ? { rows: tx.prepare(sql).all() } : tx.prepare(sql).run()))
const nested = (tx, body) => tx.transaction(body)

export const libraries = {
  pg: () => withSql({ pool: createPool() }),
  mysql2: () => withSql({ pool: createPool().promise() }),
  async 'mysql2 with a prepared claim'() {
    const forBinaryRows = (field, read) => (field.type === 'LONGLONG' ? BigInt(read()) : read())
    return withSql({ connection: await require('mysql2/promise').createConnection({ uri: url, typeCast: forBinaryRows }) })
  },
  'better-sqlite3': () => sqlite(new (createRequire(sqlitePackage)('better-sqlite3'))(sqlitePath, { timeout: 0 }).defaultSafeIntegers()),
  'node:sqlite': () => sqlite(new DatabaseSync(sqlitePath, { readBigInts: true })),
  Knex: () => ({
    ...withSql({ knex: require('knex')({ client: isMysql ? 'mysql2' : 'pg', connection: settings }) }, (tx, sql) => tx.raw(sql)),
    load: (tx, lock) => (lock ? tx('wallet').forUpdate() : tx('wallet')).first(),
    add: (tx, wallet, amount) => tx('wallet').update(next(wallet, amount)),
    addIfCurrent: (tx, wallet, amount) => tx('wallet').where({ version: wallet.version }).update(next(wallet, amount)),
    purchases: (tx, ...limits) => tx('wallet').join('purchase', 'wallet_id', 'wallet.id').whereBetween('amount', limits),
    savepoint: nested,
    signalRollback: (tx) => tx.rollback(),
  }),
  Drizzle() {
    const { TransactionRollbackError, between, eq, sql } = require('drizzle-orm')
    const { mysqlTable, pgTable: table = mysqlTable, int, integer = int, bigint } = require(isMysql ? 'drizzle-orm/mysql-core' : 'drizzle-orm/pg-core')
    const wallets = table('wallet', { id: integer(), spent: integer(), version: integer(), credit: bigint({ mode: 'bigint' }) })
    const purchases = table('purchase', { wallet_id: integer(), amount: integer() })
    const db = require(isMysql ? 'drizzle-orm/mysql2' : 'drizzle-orm/node-postgres').drizzle(url)
    const add = (tx, wallet, amount) => tx.update(wallets).set(next(wallet, amount))
    return {
      ...withSql({ db, sql }, (tx, text) => tx.execute(sql.raw(text))),
      load: async (tx, lock) => (await (lock ? tx.select().from(wallets).for('update') : tx.select().from(wallets)))[0],
      add,
      addIfCurrent: (tx, wallet, amount) => add(tx, wallet, amount).where(eq(wallets.version, wallet.version)).then(countOf),
      purchases: (tx, ...limits) =>
        tx.select({ amount: purchases.amount }).from(wallets).innerJoin(purchases, eq(purchases.wallet_id, wallets.id)).where(between(purchases.amount, ...limits)),
      savepoint: nested,
      signalRollback: (tx) => tx.rollback(),
      isSignal: (error) => error instanceof TransactionRollbackError,
    }
  },
  Kysely() {
    const { Kysely, MysqlDialect, PostgresDialect, sql } = require('kysely')
    const db = new Kysely({ dialect: new (isMysql ? MysqlDialect : PostgresDialect)({ pool: createPool() }) })
    return {
      ...withSql({ db, sql }, (tx, text) => sql.raw(text).execute(tx)),
      load: (tx, lock) => tx.selectFrom('wallet').selectAll().$if(lock, (query) => query.forUpdate()).executeTakeFirst(),
      addIfCurrent: async (tx, wallet, amount) =>
        (await tx.updateTable('wallet').set(next(wallet, amount)).where('version', '=', wallet.version).executeTakeFirst()).numUpdatedRows,
    }
  },
  async TypeORM() {
    const { Between, DataSource, EntitySchema } = require('typeorm')
    const id = { type: 'int', primary: true }
    const Wallet = new EntitySchema({
      name: 'wallet',
      columns: { id, spent: { type: 'int' }, version: { type: 'int', version: true }, credit: { type: 'bigint', transformer: { from: BigInt, to: String } } },
      relations: { purchases: { type: 'one-to-many', target: 'purchase', inverseSide: 'wallet' } },
    })
    const relations = { wallet: { type: 'many-to-one', target: 'wallet', joinColumn: { name: 'wallet_id' } } }
    const entities = [Wallet, new EntitySchema({ name: 'purchase', columns: { id, amount: { type: 'int' } }, relations })]
    const dataSource = await new DataSource({ type: isMysql ? 'mysql' : 'postgres', url, entities }).initialize()
    const add = (tx, wallet, amount) => tx.save(Wallet, { id: 1, spent: wallet.spent + amount })
    return {
      ...withSql({ dataSource }, async (tx, sql) => [await tx.query(sql)]),
      load: (tx, lock) => tx.findOne(Wallet, { where: { id: 1 }, lock: lock && { mode: 'pessimistic_write' } }),
      add,
      addIfCurrent: async (tx, wallet, amount) => (await tx.update(Wallet, { version: wallet.version }, next(wallet, amount))).affected,
      purchases: async (tx, ...limits) => (await tx.find(Wallet, { relations: { purchases: true }, where: { purchases: { amount: Between(...limits) } } }))[0].purchases,
      savepoint: nested,
    }
  },
  Sequelize() {
    const { BIGINT, INTEGER, Op, OptimisticLockError, Sequelize } = require('sequelize')
    const sequelize = new Sequelize(url, { logging: false, define: { freezeTableName: true, timestamps: false } })
    const credit = {
      type: BIGINT,
      get() {
        return BigInt(this.getDataValue('credit'))
      },
    }
    const Wallet = sequelize.define('wallet', { spent: INTEGER, credit }, { version: true })
    const association = Wallet.hasMany(sequelize.define('purchase', { amount: INTEGER }), { foreignKey: 'wallet_id' })
    const add = (transaction, wallet, amount) => wallet.update({ spent: wallet.spent + amount }, { transaction })
    return {
      ...withSql({ sequelize }, (transaction, sql) => sequelize.query(sql, { transaction })),
      load: (transaction, lock) => Wallet.findByPk(1, { transaction, lock }),
      add,
      addIfCurrent: add,
      isVersionError: (error) => error instanceof OptimisticLockError,
      purchases: async (transaction, ...limits) =>
        (await Wallet.findByPk(1, { transaction, include: { association, where: { amount: { [Op.between]: limits } } } })).purchases,
      savepoint: (transaction, body) => sequelize.transaction({ transaction }, body),
    }
  },
  async MikroORM() {
    const { BigIntType, EntitySchema, LockMode, MikroORM, OptimisticLockError } = require(`@mikro-orm/${dialect}`)
    const number = (more) => ({ type: 'number', ...more })
    const purchases = { kind: '1:m', entity: () => entities[1], mappedBy: 'wallet' }
    const entities = Object.entries({
      Wallet: { spent: number(), version: number({ version: true }), credit: { type: new BigIntType() }, purchases },
      Purchase: { amount: number(), wallet: { kind: 'm:1', entity: () => entities[0] } },
    }).map(([name, properties]) => new EntitySchema({ name, properties: { id: number({ primary: true }), ...properties } }))
    const em = (await MikroORM.init({ clientUrl: url, entities })).em.fork()
    async function add(tx, wallet, amount) {
      wallet.spent += amount
      await tx.persist(wallet).flush()
      return true
    }
    return {
      ...withSql({ em }, async (tx, sql) => [await tx.execute(sql)]),
      load: (tx, lock) => tx.findOneOrFail(entities[0], 1, lock && { lockMode: LockMode.PESSIMISTIC_WRITE }),
      add,
      addIfCurrent: add,
      isVersionError: (error) => error instanceof OptimisticLockError,
      purchases: async (tx, $gte, $lte) =>
        (await tx.find(entities[0], {}, { populate: ['purchases'], populateWhere: { purchases: { amount: { $gte, $lte } } } }))[0].purchases.getItems(),
      savepoint: (tx, body) => tx.transactional(body, { clear: true }),
    }
  },
  Prisma() {
    const prisma = openPrisma(
      url,
      'model wallet {\n  id Int @id\n  spent Int\n  version Int\n  credit BigInt\n  purchases purchase[]\n}',
      'model purchase {\n  id Int @id\n  amount Int\n  wallet_id Int\n  wallet wallet @relation(fields: [wallet_id], references: [id])\n}',
    )
    const raw = withSql({ prisma }, async (tx, sql) => [await tx.$queryRawUnsafe(sql)])
    return {
      ...raw,
      load: (tx, lock) => (lock ? raw.load(tx, lock) : tx.wallet.findFirst()),
      add: (tx, wallet, amount) => tx.wallet.update({ where: { id: 1 }, data: next(wallet, amount) }),
      addIfCurrent: async (tx, wallet, amount) => (await tx.wallet.updateMany({ where: { version: wallet.version }, data: next(wallet, amount) })).count,
      purchases: async (tx, gte, lte) => (await tx.wallet.findFirst({ include: { purchases: { where: { amount: { gte, lte } } } } })).purchases,
      savepoint: (tx, body) => tx.$transaction(body),
    }
  },
}
