-- Extends the lock if the token holds it and no larger fence has been issued. Never shortens the TTL. With restore_fence = 1 (a single
-- server), a missing fence is restored. label_key is passed only with a label.
-- Replies {1}, {2, stored fence} (the token matches but the fence does not, so this is no vote), {0} (free) or {-1} (held by another).
local lock_key, fence_key, label_key = unpack(KEYS)
local token, ttl_ms, fence, restore_fence, label = unpack(ARGV)
-- include lib/fence.lua
local owner = redis.call('GET', lock_key)
if not owner then return {0} end
if owner ~= token then return {-1} end
local stored_fence = redis.call('GET', fence_key)
if not stored_fence and restore_fence == '1' then
  redis.call('SET', fence_key, fence, 'PX', fence_ttl(fence, now_us(), ttl_ms))
elseif stored_fence ~= fence then
  return {2, tonumber(stored_fence or '0')}
elseif redis.call('PTTL', fence_key) < FENCE_MARGIN_MS + tonumber(ttl_ms) then
  redis.call('PEXPIRE', fence_key, fence_ttl(fence, now_us(), ttl_ms))
end
if redis.call('PTTL', lock_key) < tonumber(ttl_ms) then redis.call('PEXPIRE', lock_key, ttl_ms) end
if label ~= '' then redis.pcall('SET', label_key, label, 'PX', ttl_ms) end
return {1}
