-- include queue.lua
-- Gives the lock, which is free, to the first waiter that is alive, for as long as it may take to claim it. Where that
-- fails (out of memory, no right to publish) the waiter finds out when it looks.
local function hand_over(prefix, window_ms)
  -- What a key has left counts from the start of the script.
  now_us()
  while true do
    local waiting = redis.pcall('ZRANGE', KEYS[4], 0, 1)
    local head = not waiting.err and waiting[1]
    if not head then return end
    local told, next_told = 0
    if listens(channel(prefix, head)) then
      local fence = next_fence(KEYS[2], 0, window_ms)
      if type(fence) ~= 'number' or redis.pcall('SET', KEYS[1], head, 'PX', window_ms).err then return end
      -- The server writes first what is published last.
      next_told = waiting[2] and tell_look(prefix, window_ms, waiting[2])
      told = tell_granted(prefix, head, fence, window_ms)
      if type(told) ~= 'number' then
        redis.call('DEL', KEYS[1])
        return
      end
    end
    redis.call('ZREM', KEYS[4], head)
    if told > 0 then
      if next_told == 0 then tell_first(prefix, window_ms) end
      return
    end
    redis.call('DEL', KEYS[1])
  end
end
