-- Like ../yield_grant.lua, for a shared lock.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, fence, ticket, window_ms, prefix, quorum_us = unpack(ARGV)
-- include lib/shared_lock.lua
remove_expired(prefix)
if not is_holder(token) or (mode_of(token) == 'w' and redis.call('GET', fence_key) ~= fence) then
  return {0, next_expiry_ms(), -1, 0}
end
local head = admit_waiters(prefix, window_ms)
local head_ticket, own_ticket = head and tonumber(redis.call('ZSCORE', queue_key, head)), tonumber(ticket)
if not head or head_ticket > own_ticket or (head_ticket == own_ticket and head > token) then return {1, tonumber(fence)} end
remove_holder(token)
redis.call('ZADD', queue_key, ticket, token)
admit_waiters(prefix, window_ms)
return queued_reply(token, ticket, next_expiry_ms())
