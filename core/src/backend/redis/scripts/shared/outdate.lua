-- KEYS holders fence label  ARGV proposal_us
-- As outdate.lua of a lock, where several can hold: takes it from all of them. Replies {0} where nobody has had it lately.
-- include shared/holders.lua
if redis.call('EXISTS', KEYS[1], KEYS[2]) == 0 then return {0} end
local kind = redis.call('TYPE', KEYS[1]).ok
if kind ~= 'none' and kind ~= 'zset' then return redis.error_reply('NOTALOCK ' .. kind .. ' ' .. KEYS[1]) end
-- Their labels, but not the notes on those that wait.
for _, holder in ipairs(kind == 'zset' and redis.call('ZRANGE', KEYS[1], 0, -1) or {}) do
  redis.pcall('HDEL', KEYS[3], holder)
end
local left = redis.call('PTTL', KEYS[1])
redis.call('DEL', KEYS[1])
local fence = next_fence(KEYS[2], ARGV[1], 0)
if type(fence) == 'table' then return fence end
-- So that no broken permit is restored after a restart.
if left > 0 then note('broken', text(fence), left) end
return {fence, math.min(now_us() + 3600000000, 9007199254740991)}
