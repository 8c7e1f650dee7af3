-- Replaces the token of a lock that no lease relies on, and sets exactly this TTL (0 means no expiry).
-- Replies 1, or 0 if neither token holds the lock.
local lock_key = unpack(KEYS)
local old_token, new_token, ttl_ms = unpack(ARGV)
local owner = redis.call('GET', lock_key)
if owner ~= old_token and owner ~= new_token then return 0 end
if ttl_ms == '0' then redis.call('SET', lock_key, new_token) else redis.call('SET', lock_key, new_token, 'PX', ttl_ms) end
return 1
