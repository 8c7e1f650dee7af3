-- The second step of a forced release, after next_fence.lua. Removes the holder, raises the stored fence to `fence`, and hands the lock off
-- to the first waiter, which gets a larger fence. A lock granted with a fence above `fence` is newer than the forced release, and stays.
-- If the holder has recorded a lock delay (record_lock_delay.lua), the placeholder token holds the lock for that long instead.
-- Replies 1, or -1 if the fence is too high.
local lock_key, fence_key, label_key, queue_key, handoff_key, delay_key = unpack(KEYS)
local fence, window_ms, prefix, placeholder, quorum_us = unpack(ARGV)
-- include lib/fence.lua
-- include lib/handoff.lua
local stored_fence, new_fence = tonumber(redis.call('GET', fence_key) or '0'), tonumber(fence)
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
if stored_fence > new_fence then return 1 end
local now = now_us()
if stored_fence < new_fence and is_too_high(new_fence, now) then return -1 end
local owner, pttl, delay_ms = redis.call('GET', lock_key) or '', redis.call('PTTL', lock_key), 0
local recorded_token, recorded_ms = string.match(redis.call('GET', delay_key) or '', '^(%S+) (%d+)$')
if owner == recorded_token then
  delay_ms = math.min(pttl, tonumber(recorded_ms))
elseif string.sub(owner, 1, CLIENT_ID_AND_DOT_LEN) == string.sub(placeholder, 1, CLIENT_ID_AND_DOT_LEN) then
  -- The owner is the placeholder of an earlier forced release, whose delay still applies.
  delay_ms = pttl
end
-- Delete first: a server that is out of memory lets a script write only after that.
redis.call('DEL', lock_key, label_key, delay_key)
if stored_fence < new_fence then redis.call('SET', fence_key, fence, 'PX', fence_ttl(new_fence, now, delay_ms)) end
if delay_ms > 0 then
  redis.call('SET', lock_key, placeholder, 'PX', format_int(delay_ms))
  notify_first(prefix, format_int(delay_ms))
else
  hand_over(prefix, window_ms)
end
return 1
