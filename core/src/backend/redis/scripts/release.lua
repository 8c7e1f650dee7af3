-- Releases the lock and hands it off to the first waiter. If the token does not hold the lock, removes it from the queue instead. With a
-- delay_ms other than 0, the lock is not deleted but expires after that time. Replies 1 if the token held the lock, or 0.
local lock_key, fence_key, label_key, queue_key = unpack(KEYS)
local token, window_ms, prefix, delay_ms = unpack(ARGV)
local is_owner = redis.pcall('GET', lock_key) == token
-- Fast path: nobody waits. It comes before the includes, as in try.lua.
if is_owner and delay_ms == '0' then
  redis.call('DEL', lock_key, label_key)
  if redis.pcall('EXISTS', queue_key) == 0 then return 1 end
end
-- include fence.lua
-- include hand_over.lua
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
