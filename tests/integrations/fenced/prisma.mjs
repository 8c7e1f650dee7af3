// Generates a Prisma client beside this file, for the workers.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'

const require = createRequire(import.meta.url)

export function openPrisma(url, ...models) {
  const [dialect] = url.split(':')
  const schema = ['generator client {\n  provider = "prisma-client-js"\n  output = "client"\n}', `datasource db {\n  provider = "${dialect}"\n}`, ...models]
  writeFileSync('orms/schema.prisma', schema.join('\n'))
  // Generating a client needs no schema engine, but Prisma would download one, and check for updates.
  const env = { ...process.env, PRISMA_SCHEMA_ENGINE_BINARY: '/bin/false', CHECKPOINT_DISABLE: '1', PRISMA_HIDE_UPDATE_MESSAGE: '1' }
  execFileSync('node_modules/.bin/prisma', ['generate', '--no-hints'], { cwd: 'orms', env })
  const adapter =
    dialect === 'mysql'
      ? new (require('@prisma/adapter-mariadb').PrismaMariaDb)(`${url.replace('mysql', 'mariadb')}?allowPublicKeyRetrieval=true`)
      : new (require('@prisma/adapter-pg').PrismaPg)({ connectionString: url })
  return new (require('./client').PrismaClient)({ adapter, transactionOptions: { maxWait: 60_000 } })
}
