-- KEYS lock fence label queue delay  ARGV fence window_ms prefix placeholder
-- The second step of a break: takes the lock from whoever has it, lifts the fence to this one, and hands the lock to the
-- first waiter, who gets a larger one. What was granted above this fence is later than the break, and stays. Replies 1, or
-- -1 (too high). If the holder has recorded a delay (keep_delay.lua), the placeholder token holds the lock for that long.
-- include fence.lua
-- include hand_over.lua
local fence, broken, placeholder = tonumber(redis.call('GET', KEYS[2]) or '0'), tonumber(ARGV[1]), ARGV[4]
if fence > broken then return 1 end
local now = now_us()
if fence < broken and too_high(broken, now) then return -1 end
local owner, left, rest = redis.call('GET', KEYS[1]) or '', redis.call('PTTL', KEYS[1]), 0
local delayed, delay = string.match(redis.call('GET', KEYS[5]) or '', '^(%S+) (%d+)$')
if owner == delayed then
  rest = math.min(left, tonumber(delay))
elseif string.sub(owner, 1, 33) == string.sub(placeholder, 1, 33) then
  rest = left
end
-- First, as in outdate.lua.
redis.call('DEL', KEYS[1], KEYS[3], KEYS[5])
if fence < broken then redis.call('SET', KEYS[2], ARGV[1], 'PX', keep_ms(broken, now, rest)) end
if rest > 0 then
  redis.call('SET', KEYS[1], placeholder, 'PX', text(rest))
  tell_first(ARGV[3], text(rest))
else
  hand_over(ARGV[3], ARGV[2])
end
return 1
