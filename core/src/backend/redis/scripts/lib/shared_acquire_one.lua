-- One call of ../shared/acquire.lua.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, ttl_ms, _, label, if_busy, ticket, window_ms, prefix, inquire, proposal_us, quorum_us = unpack(ARGV)
ttl_ms, label, proposal_us = tonumber(ttl_ms), label or '', proposal_us or '0'

-- include lib/handoff_defaults.lua
-- include lib/shared_lock.lua
local err = remove_expired(prefix)
if err then return err end
local blocker = admit_waiters(prefix, window_ms, token)
-- A polling writer is not blocked by the readers that it blocks itself.
if if_busy == IF_BUSY_POLL and mode_of(token) == 'w' and redis.call('ZCARD', lock_key) == 0 then blocker = nil end
local is_granted = is_holder(token)

-- Readers do not exclude each other, so they all have the same fingerprint.
local function with_fingerprint(reply)
  if inquire ~= '1' then return reply end
  local holder = redis.call('ZRANGE', lock_key, 0, 0)[1]
  reply[6] = holder and mode_of(holder) == 'w' and redis.sha1hex(holder) or 'readers'
  return reply
end

if not is_granted and (blocker or not has_room(token)) then
  if if_busy ~= IF_BUSY_QUEUE then
    if if_busy == IF_BUSY_POLL and mode_of(token) == 'w' then block_readers() end
    if if_busy == IF_BUSY_LEAVE and redis.pcall('ZREM', queue_key, token) == 1 then
      local head = admit_waiters(prefix, window_ms)
      if head then notify_head(prefix, head) end
    end
    return with_fingerprint({0, next_expiry_ms(), -1, 0, now_us()})
  end
  local was_queued
  ticket, was_queued = enqueue(token, ticket)
  if type(ticket) == 'table' then return ticket end
  -- Comparing with any one other waiter is enough to detect that the waiters disagree about the capacity.
  local _, capacity = permits_of(token)
  local waiters = capacity > 0 and redis.call('ZRANGE', queue_key, '0', '1') or {}
  local _, other_capacity = permits_of(waiters[1] == token and waiters[2] or waiters[1] or token)
  if capacity ~= other_capacity then
    local recorded = redis.pcall('HGET', metadata_key, 'permits')
    local largest = math.max(capacity, other_capacity, type(recorded) == 'string' and tonumber(recorded) or 0)
    set_metadata('permits', format_int(largest), math.max(next_expiry_ms(), 0) + QUEUE_MARGIN_MS)
  end
  -- With an earlier ticket than all other waiters, the token may have room after all.
  local is_first = redis.call('ZRANK', queue_key, token) == 0
  if is_first then admit_waiters(prefix, window_ms, token) end
  is_granted = is_holder(token)
  if not is_granted then
    if is_first and inquire == '1' then
      for _, owner in ipairs(redis.call('ZRANGE', lock_key, 0, -1)) do
        redis.pcall('PUBLISH', channel_of(prefix, owner), 'inquire ' .. owner .. ' ' .. ticket .. ' ' .. lock_key)
      end
    end
-- include lib/announce_waiter.lua
    -- If only the first waiter blocks the token, check again within 5 s, because that waiter may be stalled.
    local check_in_ms = has_room(token) and math.min(next_expiry_ms(), STALLED_AFTER_MS) or next_expiry_ms()
    return with_fingerprint(queued_reply(token, ticket, check_in_ms, was_queued))
  end
end

-- A writer that already holds the lock keeps its fence, because nobody else can have been issued one.
local fence = is_granted and mode_of(token) == 'w' and tonumber(redis.call('GET', fence_key) or '')
fence = fence or fence_for(token, proposal_us, ttl_ms)
if type(fence) == 'table' then return fence end
redis.pcall('ZREM', queue_key, token)
if mode_of(token) == 'w' then redis.pcall('HDEL', metadata_key, 'writer') end
add_holder(token, ttl_ms, label)
return {1, fence}
