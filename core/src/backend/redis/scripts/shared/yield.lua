-- KEYS holders fence label queue  ARGV token fence ticket window_ms prefix
-- As yield.lua of a lock, where several can hold.
-- include shared/holders.lua
local token, ticket = ARGV[1], tonumber(ARGV[3])
expire()
if not holds(token) or (mode(token) == 'w' and redis.call('GET', KEYS[2]) ~= ARGV[2]) then
  return {0, free_in(), -1, 0}
end
local head = admit(ARGV[5], ARGV[4])
local score = head and tonumber(redis.call('ZSCORE', KEYS[4], head))
if not head or score > ticket or (score == ticket and head > token) then return {1, tonumber(ARGV[2])} end
leave(token)
redis.call('ZADD', KEYS[4], ARGV[3], token)
admit(ARGV[5], ARGV[4])
return in_queue(token, ARGV[3], free_in())
