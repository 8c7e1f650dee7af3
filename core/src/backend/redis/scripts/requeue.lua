-- KEYS lock fence label queue  ARGV token ticket keep_ms
-- Puts a waiter back into the queue at its old ticket, without taking or handing over the lock. Replies 1, or 0 if the lock is the waiter's.
local lock_key, queue_key = KEYS[1], KEYS[4]
local token, ticket, keep_ms = ARGV[1], ARGV[2], ARGV[3]
-- A lock is a string, and the holders of a shared one are a sorted set. The command for the other type returns an error.
if redis.pcall('GET', lock_key) == token or type(redis.pcall('ZSCORE', lock_key, token)) == 'string' then return 0 end
redis.call('ZADD', queue_key, ticket, token)
if redis.call('PTTL', queue_key) < tonumber(keep_ms) then redis.call('PEXPIRE', queue_key, keep_ms) end
return 1
