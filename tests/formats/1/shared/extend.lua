-- KEYS holders fence label  ARGV token ttl_ms fence restore label
-- As extend.lua of a lock, where several can hold. Others that came in since may have taken larger fences; beside a writer
-- there are none.
-- include shared/holders.lua
expire()
if not holds(ARGV[1]) then return {room(ARGV[1]) and 0 or -1} end
local fence, now = redis.call('GET', KEYS[2]), now_us()
local lower = tonumber(fence or '0') < tonumber(ARGV[3])
-- Whoever put it back before us may have a smaller one.
if lower and ARGV[4] == '1' then
  redis.call('SET', KEYS[2], ARGV[3], 'PX', keep_ms(ARGV[3], now, ARGV[2]))
elseif lower or (mode(ARGV[1]) == 'w' and fence ~= ARGV[3]) then
  return {2, tonumber(fence or '0')}
elseif redis.call('PTTL', KEYS[2]) < 43200000 + tonumber(ARGV[2]) then
  redis.call('PEXPIRE', KEYS[2], keep_ms(fence, now, ARGV[2]))
end
hold(ARGV[1], tonumber(ARGV[2]), ARGV[5])
return {1}
