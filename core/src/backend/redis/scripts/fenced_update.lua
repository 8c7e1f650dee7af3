-- Runs the user's script unless a larger fence has been seen. script.rs prepends that script as the function `update`. Its keys and
-- arguments follow the ones that are removed here. Replies {1, its result}, or {0, the larger fence}.
local fence_key = table.remove(KEYS, 1)
local fence, min_fence_ttl_ms = table.remove(ARGV, 1), table.remove(ARGV, 1)
local value_key = unpack(KEYS, 1, 1)
-- include lib/fence_gate.lua
local ttl_with_value = fence_ttl_for(value_key, min_fence_ttl_ms)
-- Without a value, the fence keeps its own TTL. A new fence is permanent if the script has other keys, because it may protect them.
local ttl_without_value = ttl_with_value or fence_ttl_for(fence_key, min_fence_ttl_ms) or (#KEYS == 1 and min_fence_ttl_ms or '')
-- The script may create a permanent value and then fail.
local ttl_before = ttl_with_value or ''
local rejection = record_fence(fence_key, fence, ttl_before)
if rejection then return rejection end
local result = update(KEYS, ARGV)
-- The script may have changed the value's TTL. If it deleted the value, the fence stays as long as it would have otherwise.
local ttl_after = fence_ttl_for(value_key, min_fence_ttl_ms) or ttl_without_value
if ttl_after == '' and ttl_before ~= '' then
  redis.call('SET', fence_key, fence)
elseif ttl_after ~= ttl_before then
  redis.call('SET', fence_key, fence, 'PX', ttl_after)
end
return {1, result}
