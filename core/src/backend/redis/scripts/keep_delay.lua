-- KEYS lock delay  ARGV token ttl_ms delay_ms
-- Records for break.lua how long the lock stays taken if it is broken while this token holds it. Replies 1, or 0 if it is not ours.
local token, ttl_ms, delay_ms = unpack(ARGV)
if redis.call('GET', KEYS[1]) ~= token then return 0 end
redis.call('SET', KEYS[2], token .. ' ' .. delay_ms, 'PX', ttl_ms)
return 1
