-- KEYS rate
-- ARGV n most limit per_us burst: takes as many tokens as there are, from n to most, or none if they are fewer than n. With a
-- most of 0 it only looks, as if for n. Replies {tokens taken, tokens left, us until n are there, us until all are}.
-- The generic cell rate algorithm. What is stored is when all tokens will be there again, in microseconds: by this server's
-- clock, and rounded up, so that never more are given than the limit allows.
-- include fence.lua
local full = redis.pcall('GET', KEYS[1])
if type(full) == 'table' then return mistyped(full, 'NOTARATE', KEYS[1]) end
if full and not tonumber(full) then return redis.error_reply('NOTARATE string ' .. KEYS[1]) end
local now, n, most = now_us(), tonumber(ARGV[1]), tonumber(ARGV[2])
local interval = tonumber(ARGV[4]) / tonumber(ARGV[3])
local capacity = tonumber(ARGV[5]) * interval
-- Until all are there. Longer it cannot be; but a clock may have been set back, or the limit lowered.
local used = math.min(math.max(tonumber(full or 0) - now, 0), capacity)
-- Sums may differ in the last digit: by less than half a microsecond.
local late = math.max(0, used + n * interval - capacity - 0.5)
local function left() return math.max(0, math.floor((capacity - used + 0.5) / interval)) end
local taken = late > 0 and 0 or math.max(n, math.min(most, left()))
if taken > 0 and most > 0 then
  -- In quarters, which a number of this size has exactly.
  used = math.ceil((used + taken * interval) * 4) / 4
  local stored = redis.pcall('SET', KEYS[1], string.format('%.2f', now + used), 'PX', math.ceil(used / 1000))
  if stored.err then return stored end
end
return {taken, left(), math.ceil(late), math.ceil(used)}
