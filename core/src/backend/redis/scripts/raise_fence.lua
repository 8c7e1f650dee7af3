-- Raises the fence of a held lock to the one that the quorum has chosen. `confirmed` is optional: a fence that a majority has already
-- confirmed, such as that of another lock in `lock_all`, is never too high.
-- Replies 1, 2 (the stored fence is larger, so this is no vote), 0 (the token does not hold the lock) or -1 (`fence` is too high).
local lock_key, fence_key = unpack(KEYS)
local token, fence, confirmed = unpack(ARGV)
-- include lib/fence.lua
if redis.call('GET', lock_key) ~= token then return 0 end
local new_fence, now = tonumber(fence), now_us()
if not confirmed and is_too_high(new_fence, now) then return -1 end
local stored_fence = tonumber(redis.call('GET', fence_key) or '0')
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
if stored_fence > new_fence then return 2 end
if new_fence > stored_fence then
  redis.call('SET', fence_key, fence, 'PX', fence_ttl(new_fence, now, redis.call('PTTL', lock_key)))
end
return 1
