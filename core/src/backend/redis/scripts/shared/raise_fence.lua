-- Like ../raise_fence.lua, for a shared lock. Only the first two keys are passed.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, fence = unpack(ARGV)
-- include lib/shared_lock.lua
if not is_holder(token) then return 0 end
local new_fence, now = tonumber(fence), now_us()
if is_too_high(new_fence, now) then return -1 end
local stored_fence = tonumber(redis.call('GET', fence_key) or '0')
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
-- Unless the token is a writer's, later holders may have larger fences.
if stored_fence > new_fence and mode_of(token) == 'w' then return 2 end
if new_fence > stored_fence then
  redis.call('SET', fence_key, fence, 'PX', fence_ttl(new_fence, now, redis.call('PTTL', lock_key)))
end
return 1
