-- One call of ../shared/release.lua.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, window_ms, prefix, delay_ms, quorum_us = unpack(ARGV)
delay_ms = tonumber(delay_ms) or 0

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
