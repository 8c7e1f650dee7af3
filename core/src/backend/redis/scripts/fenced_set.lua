-- Sets the value unless a larger fence has been seen. Without ttl_ms the key keeps its TTL. Replies {1}, or {0, the larger fence}.
local key, fence_key = unpack(KEYS)
local value, fence, min_fence_ttl_ms, ttl_ms = unpack(ARGV)
-- include lib/fence_gate.lua
local key_type = redis.pcall('TYPE', key)
if key_type.err then return key_type end
if key_type.ok ~= 'none' and key_type.ok ~= 'string' then
  return redis.error_reply('NOTASTRING ' .. key_type.ok .. ' ' .. key)
end
local fence_ttl_ms = ttl_ms and (tonumber(ttl_ms) > tonumber(min_fence_ttl_ms) and ttl_ms or min_fence_ttl_ms)
  or fence_ttl_for(key, min_fence_ttl_ms) or ''
local rejection = record_fence(fence_key, fence, fence_ttl_ms)
if rejection then return rejection end
if ttl_ms then
  redis.call('SET', key, value, 'PX', ttl_ms)
else
  redis.call('SET', key, value, 'KEEPTTL')
end
return {1}
