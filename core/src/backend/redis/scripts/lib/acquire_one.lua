-- One call of ../acquire.lua that has not found its lock unused. Needs the local key_count: how many of the lock, label and queue exist.
-- luacheck: read globals key_count
local lock_key, fence_key, label_key, queue_key, handoff_key = unpack(KEYS)
local token, ttl_ms, fence_ttl_ms, label, if_busy, ticket, window_ms, prefix, inquire, proposal_us, quorum_us = unpack(ARGV)

-- Fast path: another token holds the lock, and a new waiter joins the end of the queue. It must have the same effect as enqueue() and
-- queued_reply(). If the lock is the only key, there is no queue to read.
local owner, may_have_queue = redis.pcall('GET', lock_key), key_count ~= 1
local joins_at_end = if_busy == IF_BUSY_QUEUE and ticket == '0' and inquire ~= '1' and type(owner) == 'string' and owner ~= token
if joins_at_end then
  local last_ticket = may_have_queue and tonumber(redis.pcall('ZRANGE', queue_key, '-1', '-1', 'WITHSCORES')[2] or '0') or 0
  local time = redis.call('TIME')
  local now, now_string = time[1] * 1000000 + time[2], time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
  -- A token that is queued already, and any error, are left to enqueue().
  if last_ticket + 1 <= now and redis.pcall('ZADD', queue_key, 'NX', now_string, token) == 1 then
    local free_in_ms = redis.call('PTTL', lock_key)
    local queue_ttl_ms = (free_in_ms < 0 and MAX_CHECK_INTERVAL_MS or free_in_ms) + QUEUE_MARGIN_MS
    if not may_have_queue or redis.call('PTTL', queue_key) < queue_ttl_ms then
      redis.call('PEXPIRE', queue_key, string.format('%.0f', queue_ttl_ms))
    end
-- include lib/announce_waiter.lua
    return {0, free_in_ms, may_have_queue and redis.call('ZRANK', queue_key, token) or 0, now, now}
  end
end

label, proposal_us = label or '', proposal_us or '0'
-- The token already holds the lock after a handoff, or if this request was resent on a new connection. Every handoff passes here, so this
-- too comes before the includes.
if owner == token then
  local fence = tonumber(redis.call('GET', fence_key) or '')
  if not fence then
-- include lib/fence.lua
    fence = next_fence(fence_key, proposal_us, ttl_ms)
    if type(fence) == 'table' then return fence end
  end
  if label ~= '' then redis.pcall('SET', label_key, label, 'PX', ttl_ms) end
  local left_ms = redis.call('PTTL', lock_key)
  redis.call('PEXPIRE', lock_key, left_ms > tonumber(ttl_ms) and left_ms or ttl_ms)
  -- As in claim.lua, a handoff has left neither a queue entry nor the previous label.
  if redis.call('DEL', handoff_key) == 0 then
    if label == '' then redis.call('DEL', label_key) end
    redis.pcall('ZREM', queue_key, token)
  end
  return {1, fence}
end

-- include lib/handoff_defaults.lua
-- include lib/fence.lua
-- include lib/handoff.lua
if type(owner) == 'table' then return type_error(owner, 'NOTALOCK', lock_key) end
if not owner then pass_over_unclaimed(prefix) end
local head = not owner and first_waiter(prefix, token)
if not owner and (not head or head == token) then
  local fence = next_fence(fence_key, proposal_us, ttl_ms, fence_ttl_ms - ttl_ms)
  if type(fence) == 'table' then return fence end
  if label ~= '' then redis.pcall('SET', label_key, label, 'PX', ttl_ms) else redis.call('DEL', label_key) end
  if head then redis.call('ZREM', queue_key, token) end
  redis.call('SET', lock_key, token, 'PX', ttl_ms)
  if head then notify_first(prefix, ttl_ms) end
  return {1, fence}
end

local function with_fingerprint(reply)
  local holder = inquire == '1' and (owner or redis.call('GET', lock_key))
  if holder then reply[6] = (#holder == BASE_TOKEN_LEN and '' or 'foreign ') .. redis.sha1hex(holder) end
  return reply
end

-- From here on, `head` is set only if the lock is free and another waiter is first.
if if_busy ~= IF_BUSY_QUEUE then
  local rank = if_busy == IF_BUSY_LEAVE and redis.pcall('ZRANK', queue_key, token)
  if type(rank) == 'number' then redis.call('ZREM', queue_key, token) end
  if rank == 0 then notify_first(prefix, math.max(redis.call('PTTL', lock_key), 0)) end
  if head then hand_over(prefix, window_ms) end
  return with_fingerprint({0, redis.call('PTTL', lock_key), -1, 0, now_us()})
end
local was_queued
ticket, was_queued = enqueue(token, ticket)
if type(ticket) == 'table' then return ticket end
if head then hand_over(prefix, window_ms) end
if inquire == '1' and owner and redis.call('ZRANK', queue_key, token) == 0 then
  redis.pcall('PUBLISH', channel_of(prefix, owner), 'inquire ' .. owner .. ' ' .. ticket .. ' ' .. lock_key)
end
-- include lib/announce_waiter.lua
return with_fingerprint(queued_reply(token, ticket, redis.call('PTTL', lock_key), was_queued))
