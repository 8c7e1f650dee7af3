-- Replaces the token of a lock that no lease relies on, and sets exactly this TTL (0 means no expiry). The fence is optional.
-- Replies 1, or {1, 1} if the new token holds the lock already, 0 if neither token holds it, and 3 if the last grant had another fence.
local lock_key, fence_key = unpack(KEYS)
local old_token, new_token, ttl_ms, fence = unpack(ARGV)
local owner = redis.call('GET', lock_key)
if owner ~= old_token and owner ~= new_token then return 0 end
if fence and redis.call('GET', fence_key) ~= fence then return 3 end
if owner ~= old_token then return {1, 1} end
if ttl_ms == '0' then
  redis.call('SET', lock_key, new_token)
else
  -- A release must work at maxmemory, where the server refuses SET only as a script's first write.
  redis.call('PEXPIRE', lock_key, ttl_ms)
  redis.call('SET', lock_key, new_token, 'PX', ttl_ms)
end
return 1
