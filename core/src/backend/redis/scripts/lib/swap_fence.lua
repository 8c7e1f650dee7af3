-- The common case of next_fence(), with one command and no function: stores `fence` if the last one is lower, and defines `is_stored`.
-- Otherwise next_fence() must follow. Needs the locals fence_key, fence, fence_string and fence_ttl_ms.
local previous = redis.pcall('SET', fence_key, fence_string, 'PX', fence_ttl_ms, 'GET')
local is_stored = not previous or (tonumber(previous) or fence) < fence
-- Restore the old value without a TTL. If it is a fence, next_fence() gives it one. If it is not, it must not expire like one.
if not is_stored and type(previous) == 'string' then redis.call('SET', fence_key, previous) end
