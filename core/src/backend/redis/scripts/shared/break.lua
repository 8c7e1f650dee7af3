-- KEYS holders fence label queue  ARGV fence window_ms prefix
-- As break.lua of a lock, where several can hold. Who came in since the first step stays, unless its fence is lower.
-- include shared/holders.lua
local fence, broken = tonumber(redis.call('GET', KEYS[2]) or '0'), tonumber(ARGV[1])
if fence == 0 then return 1 end
if fence < broken then
  local now = now_us()
  if too_high(broken, now) then return -1 end
  local left = redis.call('PTTL', type(redis.pcall('HGET', KEYS[3], 'broken')) == 'string' and KEYS[3] or KEYS[1])
  redis.call('DEL', KEYS[1], KEYS[3])
  if left > 0 then note('broken', ARGV[1], left) end
  redis.call('SET', KEYS[2], ARGV[1], 'PX', keep_ms(broken, now, 0))
end
if redis.call('EXISTS', KEYS[4]) == 0 then return 1 end
expire()
local head = admit(ARGV[3], ARGV[2])
if head then tell_first(ARGV[3], free_in(), head) end
return 1
