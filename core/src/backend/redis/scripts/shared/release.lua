-- Removes the token from the holders or from the queue, and admits the waiters that now have room. With a delay_ms above 0, the holder
-- expires after that time instead. Replies 1 if the token was a holder, or 0.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, window_ms, prefix, delay_ms, quorum_us = unpack(ARGV)
delay_ms = tonumber(delay_ms) or 0

-- Fast path, before the includes as in ../acquire.lua: the token is one member, nobody waits, and no holder has a label or has expired.
if delay_ms == 0 and not string.find(token, '.', MODE_START, true) and redis.pcall('EXISTS', metadata_key, queue_key) == 0 then
  local time = redis.call('TIME')
  local expired = redis.pcall('ZRANGEBYSCORE', lock_key, '-inf', time[1] .. string.sub('00000' .. time[2], -6, -4), 'LIMIT', '0', '1')
  if not next(expired) then return redis.call('ZREM', lock_key, token) end
end

-- include lib/handoff_defaults.lua
-- include lib/shared_lock.lua
if remove_expired(prefix) then return 0 end
local is_delayed = delay_ms > 0 and is_holder(token)
local was_holder = remove_holder(token)
if is_delayed then add_holder(token, delay_ms) end
if was_holder or redis.pcall('ZREM', queue_key, token) == 1 then
  local head = admit_waiters(prefix, window_ms)
  if head then notify_head(prefix, head) end
end
return was_holder and 1 or 0
