-- Like ../force_release.lua, for a shared lock. Holders that were admitted since the first step stay, unless their fence is lower.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local fence, window_ms, prefix, _, quorum_us = unpack(ARGV)
-- include lib/shared_lock.lua
local stored_fence, new_fence = tonumber(redis.call('GET', fence_key) or '0'), tonumber(fence)
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
if stored_fence == 0 then return 1 end
if stored_fence < new_fence then
  local now = now_us()
  if is_too_high(new_fence, now) then return -1 end
  local pttl = redis.call('PTTL', type(redis.pcall('HGET', metadata_key, 'broken')) == 'string' and metadata_key or lock_key)
  redis.call('DEL', lock_key, metadata_key)
  if pttl > 0 then set_metadata('broken', fence, pttl) end
  redis.call('SET', fence_key, fence, 'PX', fence_ttl(new_fence, now, 0))
end
if redis.call('EXISTS', queue_key) == 0 then return 1 end
remove_expired(prefix)
local head = admit_waiters(prefix, window_ms)
if head then notify_head(prefix, head) end
return 1
