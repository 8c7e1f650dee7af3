// Gives out 100 coupons, at most one to each customer, together with any other workers in any language.
//
//     node coupon_claims.js CUSTOMER...
import { Client } from 'quorlock'

const CLAIM = `
if redis.call('SISMEMBER', KEYS[1], ARGV[1]) == 1 then return 'already claimed' end
if redis.call('SCARD', KEYS[1]) >= tonumber(ARGV[2]) then return 'sold out' end
redis.call('SADD', KEYS[1], ARGV[1])
return 'granted'
`

const client = new Client(process.env.REDIS_URLS ?? 'redis://localhost', { serverTimeout: 10_000 })

/** @param {string} customer */
async function claim(customer) {
  console.log(customer, String(await client.atomic().eval(['coupon:winners'], CLAIM, [customer, 100])))
}

await Promise.all(process.argv.slice(2).map(claim))
await client.close()
