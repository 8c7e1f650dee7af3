-- Like ../extend.lua, for a shared lock. The stored fence may be larger because of later holders, unless the token is a writer's.
-- queue_key is not passed, and metadata_key only with a label.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, ttl_ms, fence, restore_fence, label = unpack(ARGV)
-- include lib/shared_lock.lua
-- Without metadata_key, expired holders are left to the next script that can also delete their labels.
if metadata_key then remove_expired() end
if not is_holder(token) then return {has_room(token) and 0 or -1} end
local stored_fence, now = redis.call('GET', fence_key), now_us()
local stored_number = tonumber(stored_fence or '0')
if not stored_number then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
local stored_is_lower = stored_number < tonumber(fence)
-- Another holder may have restored the fence first, with a smaller value.
if stored_is_lower and restore_fence == '1' then
  redis.call('SET', fence_key, fence, 'PX', fence_ttl(fence, now, ttl_ms))
elseif stored_is_lower or (mode_of(token) == 'w' and stored_fence ~= fence) then
  return {2, stored_number}
elseif redis.call('PTTL', fence_key) < FENCE_MARGIN_MS + tonumber(ttl_ms) then
  redis.call('PEXPIRE', fence_key, fence_ttl(stored_fence, now, ttl_ms))
end
add_holder(token, tonumber(ttl_ms), label)
return {1}
