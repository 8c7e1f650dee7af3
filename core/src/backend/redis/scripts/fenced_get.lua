-- Records the fence and reads the value, unless a larger fence has been seen. Replies {1, the value}, or {0, the larger fence}.
local key, fence_key = unpack(KEYS)
local fence, min_fence_ttl_ms = unpack(ARGV)
-- include lib/fence_gate.lua
local value = redis.pcall('GET', key)
if type(value) == 'table' then return type_error(value, 'NOTASTRING', key) end
-- Without a value, an existing fence keeps its own TTL.
local fence_ttl_ms = fence_ttl_for(key, min_fence_ttl_ms) or fence_ttl_for(fence_key, min_fence_ttl_ms) or min_fence_ttl_ms
return record_fence(fence_key, fence, fence_ttl_ms) or {1, value}
