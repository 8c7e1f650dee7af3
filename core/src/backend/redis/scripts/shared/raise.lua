-- KEYS holders fence  ARGV token fence
-- As raise.lua of a lock, where several can hold.
-- include shared/holders.lua
if not holds(ARGV[1]) then return 0 end
local raised, now = tonumber(ARGV[2]), now_us()
if too_high(raised, now) then return -1 end
local fence = tonumber(redis.call('GET', KEYS[2]) or '0')
-- Beside anybody but a writer, others may have come in since.
if fence > raised and mode(ARGV[1]) == 'w' then return 2 end
if raised > fence then
  redis.call('SET', KEYS[2], ARGV[2], 'PX', keep_ms(raised, now, redis.call('PTTL', KEYS[1])))
end
return 1
