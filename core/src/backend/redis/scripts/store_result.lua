-- Stores the result of a run-once job and deletes its attempt count. Replies 1, or 0 if the token no longer holds the job's lock.
local lock_key, result_key, attempts_key = unpack(KEYS)
local token, ttl_ms, result = unpack(ARGV)
if redis.call('GET', lock_key) ~= token then return 0 end
redis.call('SET', result_key, result, 'PX', ttl_ms)
redis.call('DEL', attempts_key)
return 1
