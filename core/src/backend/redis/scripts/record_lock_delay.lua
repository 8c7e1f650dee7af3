-- Records a lock delay for force_release.lua: how long the lock stays unavailable if it is force-released while this token holds it.
-- Replies 1, or 0 if the token does not hold the lock.
local lock_key, delay_key = unpack(KEYS)
local token, ttl_ms, delay_ms = unpack(ARGV)
if redis.call('GET', lock_key) ~= token then return 0 end
redis.call('SET', delay_key, token .. ' ' .. delay_ms, 'PX', ttl_ms)
return 1
