-- A lock's wait queue: a sorted set of owner tokens, scored by ticket. Needs fence.lua, and the locals lock_key and queue_key.

-- The channel to which a waiter's client subscribes. A token starts with the client's ID.
local function channel_of(prefix, token) return prefix .. 'wake:' .. string.sub(token, 1, 32) end

-- PUBLISH would also count pattern subscribers. If PUBSUB is not permitted, this returns true and the reply of PUBLISH decides.
local function has_subscriber(channel)
  local reply = redis.pcall('PUBSUB', 'NUMSUB', channel)
  return reply.err or reply[2] > 0
end

-- Notifies a waiter that it should check the lock in delay_ms. Returns the number of receivers, or an error.
local function notify_check_in(prefix, delay_ms, token)
  return redis.pcall('PUBLISH', channel_of(prefix, token), 'look ' .. token .. ' ' .. format_int(delay_ms) .. ' ' .. lock_key)
end

-- Whether the waiter is alive and waits for this lock. A waiter for the same name with exact_keys (see exact.lua) is woken instead, so
-- that it moves to that lock's own queue.
local function is_waiting(prefix, token)
  if string.sub(token, 34, 41) == 'e8ac7e8a' and queue_key == lock_key .. ':queue' then
    notify_check_in(prefix, 0, token)
    return false
  end
  return has_subscriber(channel_of(prefix, token))
end

-- Returns the first live waiter, and removes the dead ones before it. The token `caller` counts as alive.
local function first_waiter(prefix, caller)
  -- Read the clock early, because TTLs count from the start of the script.
  now_us()
  while true do
    local head = redis.pcall('ZRANGE', queue_key, '0', '0')
    head = not head.err and head[1]
    if not head or head == caller or is_waiting(prefix, head) then return head end
    redis.call('ZREM', queue_key, head)
  end
end

-- Notifies the first waiter (`head`, if already known) that it should check the lock in delay_ms. Waiters without a receiver are removed.
-- If a pattern subscriber hides that a waiter is dead, the next handoff detects it.
local function notify_first(prefix, delay_ms, head)
  head = head or redis.call('ZRANGE', queue_key, '0', '0')[1]
  while head do
    if notify_check_in(prefix, delay_ms, head) ~= 0 then return end
    redis.call('ZREM', queue_key, head)
    head = redis.call('ZRANGE', queue_key, '0', '0')[1]
  end
end

-- Notifies a waiter that it holds the lock for window_ms. Only earlier versions read the time and the window. Returns the number of
-- receivers, or an error.
local function notify_granted(prefix, token, fence, window_ms)
  local details = format_int(fence) .. ',' .. format_int(now_us()) .. ',' .. format_int(window_ms)
  return redis.pcall('PUBLISH', channel_of(prefix, token), 'granted ' .. token .. ' ' .. details .. ' ' .. lock_key)
end

-- Adds a waiter at its ticket, or at the end if the ticket is '0'. A waiter that is already queued keeps its position. Returns the ticket
-- and whether the waiter was queued already, or an error. try.lua has an inlined copy of this function and the next for the common case.
local function enqueue(token, ticket)
  local existing = redis.pcall('ZSCORE', queue_key, token)
  if type(existing) == 'table' then return type_error(existing, 'NOTAQUEUE', queue_key) end
  if existing then return existing, true end
  if ticket == '0' then
    local last_ticket = redis.call('ZRANGE', queue_key, '-1', '-1', 'WITHSCORES')[2]
    ticket = format_int(math.max(now_us(), tonumber(last_ticket or '0') + 1))
  end
  redis.call('ZADD', queue_key, ticket, token)
  return ticket
end

-- Extends the queue's TTL and returns the reply for a queued waiter: {0, free_in_ms, rank, ticket, the server's time}, followed by
-- {nil, 1} if it was queued already. The queue does not expire while it is in use, because one waiter of each client checks the lock soon
-- after its known expiry, or every 10 s if none is known.
local function queued_reply(token, ticket, free_in_ms, was_queued)
  local queue_ttl_ms = (free_in_ms < 0 and 10000 or free_in_ms) + 5000
  if redis.call('PTTL', queue_key) < queue_ttl_ms then redis.call('PEXPIRE', queue_key, format_int(queue_ttl_ms)) end
  local reply = {0, free_in_ms, redis.call('ZRANK', queue_key, token) or -1, tonumber(ticket), now_us()}
  if was_queued then reply[6], reply[7] = false, 1 end
  return reply
end

