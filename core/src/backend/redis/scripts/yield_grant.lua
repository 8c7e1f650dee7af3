-- Passes on a grant that has no majority, if a waiter with an earlier ticket is queued, and queues the token again. The fence must match,
-- so that a delayed copy of this request cannot yield a later grant.
-- Replies {1, fence} if the token keeps the lock, or {0, PTTL, rank, ticket} like acquire.lua.
local lock_key, fence_key, label_key, queue_key, handoff_key = unpack(KEYS)
local token, fence, ticket, window_ms, prefix, quorum_us = unpack(ARGV)
-- include lib/fence.lua
-- include lib/handoff.lua
if redis.call('GET', lock_key) ~= token or redis.call('GET', fence_key) ~= fence then
  return {0, redis.call('PTTL', lock_key), -1, 0}
end
local head = first_waiter(prefix)
local head_ticket, own_ticket = head and tonumber(redis.call('ZSCORE', queue_key, head)), tonumber(ticket)
if not head or head_ticket > own_ticket or (head_ticket == own_ticket and head > token) then return {1, tonumber(fence)} end
redis.call('DEL', lock_key, label_key)
redis.call('ZADD', queue_key, ticket, token)
hand_over(prefix, window_ms)
return queued_reply(token, ticket, redis.call('PTTL', lock_key))
