-- KEYS lock  ARGV token new_token ttl_ms
-- Gives a lock that no lease relies on another token and exactly this TTL; none with 0. Replies 1, or 0 if it has neither token.
local owner = redis.call('GET', KEYS[1])
if owner ~= ARGV[1] and owner ~= ARGV[2] then return 0 end
if ARGV[3] == '0' then redis.call('SET', KEYS[1], ARGV[2]) else redis.call('SET', KEYS[1], ARGV[2], 'PX', ARGV[3]) end
return 1
