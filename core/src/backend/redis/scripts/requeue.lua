-- Restores a waiter's queue entry at its old ticket, without acquiring or handing off the lock.
-- Replies 1, or 0 if the waiter already holds the lock.
local lock_key, _fence_key, _label_key, queue_key = unpack(KEYS)
local token, ticket, queue_ttl_ms = unpack(ARGV)
-- An exclusive lock is a string, and a shared lock is a sorted set. The command for the other type returns an error.
if redis.pcall('GET', lock_key) == token or type(redis.pcall('ZSCORE', lock_key, token)) == 'string' then return 0 end
redis.call('ZADD', queue_key, ticket, token)
if redis.call('PTTL', queue_key) < tonumber(queue_ttl_ms) then redis.call('PEXPIRE', queue_key, queue_ttl_ms) end
return 1
