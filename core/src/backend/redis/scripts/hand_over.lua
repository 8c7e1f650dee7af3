-- The handoff of an exclusive lock. Needs fence.lua, and the locals lock_key, fence_key and queue_key.
-- include queue.lua

-- Grants the free lock to the first live waiter, which has window_ms to claim it. If that fails (out of memory, or no permission to
-- publish), the waiter finds the lock free at its next check. release.lua has an inlined copy for the common case.
local function hand_over(prefix, window_ms)
  -- Read the clock early, because TTLs count from the start of the script.
  now_us()
  while true do
    local waiters = redis.pcall('ZRANGE', queue_key, '0', '1')
    local head = not waiters.err and waiters[1]
    if not head then return end
    local receivers, next_receivers = 0
    if is_waiting(prefix, head) then
      local fence = next_fence(fence_key, 0, window_ms)
      if type(fence) ~= 'number' or redis.pcall('SET', lock_key, head, 'PX', window_ms).err then return end
      -- The server sends the message that was published last first, so the grant comes second.
      next_receivers = waiters[2] and notify_check_in(prefix, window_ms, waiters[2])
      receivers = notify_granted(prefix, head, fence, window_ms)
      if type(receivers) ~= 'number' then
        redis.call('DEL', lock_key)
        return
      end
    end
    redis.call('ZREM', queue_key, head)
    if receivers > 0 then
      if next_receivers == 0 then notify_first(prefix, window_ms) end
      return
    end
    redis.call('DEL', lock_key)
  end
end

