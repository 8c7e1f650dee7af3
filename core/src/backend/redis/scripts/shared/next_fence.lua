-- Like ../next_fence.lua, for a shared lock, but also removes all holders. Replies {0} if the lock has not been used recently.
-- queue_key is not passed.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local proposal_us, quorum_us = unpack(ARGV)
-- include lib/shared_lock.lua
if redis.call('EXISTS', lock_key, fence_key) == 0 then return {0} end
local key_type = redis.call('TYPE', lock_key).ok
if key_type ~= 'none' and key_type ~= 'zset' then return redis.error_reply('NOTALOCK ' .. key_type .. ' ' .. lock_key) end
-- Delete the holders' labels, but keep the metadata about waiters.
for _, holder in ipairs(key_type == 'zset' and redis.call('ZRANGE', lock_key, 0, -1) or {}) do
  redis.pcall('HDEL', metadata_key, holder)
end
local pttl = redis.call('PTTL', lock_key)
redis.call('DEL', lock_key)
local fence = next_fence(fence_key, proposal_us, 0)
if type(fence) == 'table' then return fence end
-- This keeps restore.lua from restoring a force-released permit after a restart.
if pttl > 0 then set_metadata('broken', format_int(fence), pttl) end
return {fence, math.min(now_us() + MAX_FENCE_LEAD_US, MAX_FENCE)}
