-- KEYS lock attempts  ARGV token fence most keep_ms
-- Counts that a job is begun, if the lock is still ours: {1}, or {0}. {-1} if it was begun so often already, and never ended.
-- Called again for the same fence it counts once.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return {0} end
local count, fence = string.match(redis.call('GET', KEYS[2]) or '', '^(%d+) (%d+)$')
count = tonumber(count) or 0
if fence == ARGV[2] then return {1} end
if count >= tonumber(ARGV[3]) then return {-1} end
redis.call('SET', KEYS[2], count + 1 .. ' ' .. ARGV[2], 'PX', ARGV[4])
return {1}
