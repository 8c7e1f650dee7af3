-- Confirms a handoff: extends the lock from the claim window to the full TTL, and sets its fence. label_key is passed only with a label.
-- Replies {1}, {2, stored fence} (the token matches but the stored fence is larger, so this is no vote), {3} (the token matches but
-- `fence` is too high), {0} (free) or {-1} (held by another).
local lock_key, fence_key, handoff_key, label_key = unpack(KEYS)
local token, ttl_ms, fence, label = unpack(ARGV)
-- include lib/fence.lua
local owner = redis.call('GET', lock_key)
if not owner then return {0} end
if owner ~= token then return {-1} end
redis.call('DEL', handoff_key)
local new_fence = tonumber(fence)
local stored_fence = tonumber(redis.call('GET', fence_key) or '0')
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
if stored_fence > new_fence then return {2, stored_fence} end
if stored_fence < new_fence then
  local now = now_us()
  if is_too_high(new_fence, now) then return {3} end
  redis.call('SET', fence_key, fence, 'PX', fence_ttl(new_fence, now, ttl_ms))
elseif redis.call('PTTL', fence_key) < FENCE_MARGIN_MS + tonumber(ttl_ms) then
  redis.call('PEXPIRE', fence_key, fence_ttl(new_fence, now_us(), ttl_ms))
end
if redis.call('PTTL', lock_key) < tonumber(ttl_ms) then redis.call('PEXPIRE', lock_key, ttl_ms) end
-- The previous holder's label was deleted by its release.
if label ~= '' then redis.pcall('SET', label_key, label, 'PX', ttl_ms) end
return {1}
