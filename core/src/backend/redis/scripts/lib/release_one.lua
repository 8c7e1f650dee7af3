-- One call of ../release.lua.
local lock_key, fence_key, label_key, queue_key, handoff_key = unpack(KEYS)
local token, window_ms, prefix, delay_ms, quorum_us = unpack(ARGV)
delay_ms = delay_ms or '0'
-- include lib/handoff_defaults.lua
local is_owner = redis.pcall('GET', lock_key) == token
local second_is_dead
-- The fast paths come before the functions that are included, as in ../acquire.lua.
if is_owner and delay_ms == '0' then
  redis.call('DEL', lock_key, label_key, handoff_key)
  local waiters = redis.pcall('ZRANGE', queue_key, '0', '1')
  if waiters[1] == token then
    -- The lock was restored here while its token was still queued. It must not be handed back to that token.
    redis.call('ZREM', queue_key, token)
    waiters = redis.call('ZRANGE', queue_key, '0', '1')
  end
  local head, second = waiters[1], waiters[2]
  if not head then return 1 end

  -- Fast path for a handoff: the first waiter is alive, no other client needs a notification, and the clock is past the last fence. It
  -- must have the same effect as hand_over().
  local time = redis.call('TIME')
  local client, next_client = string.sub(head, 1, CLIENT_ID_LEN), second and string.sub(second, 1, CLIENT_ID_LEN)
  local channel = prefix .. 'wake:' .. client
  local is_alive = (next_client ~= client or client == string.sub(token, 1, CLIENT_ID_LEN))
    and (redis.pcall('PUBSUB', 'NUMSUB', channel)[2] or 0) > 0
  local previous = is_alive and tonumber(window_ms) <= SHORT_TTL_MS and tonumber(redis.pcall('GET', fence_key) or '0')
  local clock_us = time[1] * 1000000 + time[2]
  if previous and previous < clock_us and not (quorum_us and clock_us > quorum_us + FENCE_TOLERANCE_US) then
    local now = time[1] .. (#time[2] == 6 and time[2] or string.sub('00000' .. time[2], -6))
    if redis.pcall('SET', fence_key, now, 'PX', SHORT_LOCK_FENCE_TTL_MS).err then return 1 end
    if redis.pcall('SET', lock_key, head, 'PX', window_ms).err then return 1 end
    if second then
      second_is_dead = redis.pcall('PUBLISH', prefix .. 'wake:' .. next_client, 'look ' .. second .. ' ' .. window_ms .. ' ' .. lock_key) == 0
    end
    if type(redis.pcall('PUBLISH', channel, 'granted ' .. head .. ' ' .. now .. ' ' .. lock_key)) ~= 'number' then
      redis.call('DEL', lock_key)
      return 1
    end
    redis.call('ZREM', queue_key, head)
    redis.pcall('SET', handoff_key, client .. ' ' .. now, 'PX', string.format('%d', window_ms + HANDOFF_MARGIN_MS))
    if not second_is_dead then return 1 end
  end
end

-- include lib/fence.lua
-- include lib/handoff.lua
if second_is_dead then
  notify_first(prefix, window_ms)
  return 1
end
if is_owner then
  if delay_ms ~= '0' then
    redis.call('PEXPIRE', lock_key, delay_ms)
    redis.call('PEXPIRE', label_key, delay_ms)
    notify_first(prefix, delay_ms)
    return 1
  end
  hand_over(prefix, window_ms)
  return 1
end
local rank = redis.pcall('ZRANK', queue_key, token)
if type(rank) == 'number' then
  redis.call('ZREM', queue_key, token)
  if rank == 0 then notify_first(prefix, math.max(redis.call('PTTL', lock_key), 0)) end
end
return 0
