-- KEYS holders fence label  ARGV token ttl_ms fence label
-- As claim.lua of a lock, where several can hold. Only a writer's fence must be the largest.
-- include shared/holders.lua
if not holds(ARGV[1]) then return {0} end
local claimed = tonumber(ARGV[3])
local fence = tonumber(redis.call('GET', KEYS[2]) or '0')
if fence > claimed and mode(ARGV[1]) == 'w' then return {2, fence} end
if fence < claimed then
  local now = now_us()
  if too_high(claimed, now) then return {3} end
  redis.call('SET', KEYS[2], ARGV[3], 'PX', keep_ms(claimed, now, ARGV[2]))
end
hold(ARGV[1], tonumber(ARGV[2]), ARGV[4])
return {1}
