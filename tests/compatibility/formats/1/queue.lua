-- The queue of a lock, for scripts whose KEYS are lock fence label queue and that include fence.lua. A member is an owner
-- token, its score the ticket. A waiter listens on the channel of its client, which is named in its token.
local function channel(prefix, token) return prefix .. 'wake:' .. string.sub(token, 1, 32) end

-- Whether somebody listens. PUBLISH would count those who subscribed to a pattern, too; it is asked where this is refused.
local function listens(name)
  local count = redis.pcall('PUBSUB', 'NUMSUB', name)
  return count.err or count[2] > 0
end

-- The first waiter that is alive, or `me`; the dead before it are dropped.
local function first(prefix, me)
  now_us() -- as in hand_over
  while true do
    local head = redis.pcall('ZRANGE', KEYS[4], 0, 0)
    head = not head.err and head[1]
    if not head or head == me or listens(channel(prefix, head)) then return head end
    redis.call('ZREM', KEYS[4], head)
  end
end

-- Tells a waiter when to look at the lock. Gives how many heard it, or an error.
local function tell_look(prefix, in_ms, token)
  return redis.pcall('PUBLISH', channel(prefix, token), 'look ' .. token .. ' ' .. text(in_ms) .. ' ' .. KEYS[1])
end

-- Tells the first waiter (`head`, if it is known) when to look at the lock again. PUBLISH says whether anybody
-- listens; where a subscriber to a pattern hides that the waiter is dead, the next hand-over finds out.
local function tell_first(prefix, in_ms, head)
  head = head or redis.call('ZRANGE', KEYS[4], 0, 0)[1]
  while head do
    if tell_look(prefix, in_ms, head) ~= 0 then return end
    redis.call('ZREM', KEYS[4], head)
    head = redis.call('ZRANGE', KEYS[4], 0, 0)[1]
  end
end

-- Tells a waiter that it has the lock, since when by this server's clock, and for how long at least. Gives how many heard
-- it, or an error.
local function tell_granted(prefix, token, fence, window_ms)
  local what = text(fence) .. ',' .. text(now_us()) .. ',' .. text(window_ms)
  return redis.pcall('PUBLISH', channel(prefix, token), 'granted ' .. token .. ' ' .. what .. ' ' .. KEYS[1])
end

-- Puts a waiter into the queue at its ticket, or with '0' behind all others; one that is there keeps its place. Gives the
-- ticket, or an error.
local function stand(token, ticket)
  local has = redis.pcall('ZSCORE', KEYS[4], token)
  if type(has) == 'table' then return mistyped(has, 'NOTAQUEUE', KEYS[4]) end
  if has then return has end
  if ticket == '0' then
    local last = redis.call('ZRANGE', KEYS[4], -1, -1, 'WITHSCORES')[2]
    ticket = text(math.max(now_us(), tonumber(last or '0') + 1))
  end
  redis.call('ZADD', KEYS[4], ticket, token)
  return ticket
end

-- The reply to a waiter, when the lock may be free in `left` ms; the last number is this server's clock. Every waiter looks,
-- and so prolongs the queue, soon after the lock's known end; without a known end every 10 s.
local function in_queue(token, ticket, left)
  local keep = (left < 0 and 10000 or left) + 5000
  if redis.call('PTTL', KEYS[4]) < keep then redis.call('PEXPIRE', KEYS[4], text(keep)) end
  return {0, left, redis.call('ZRANK', KEYS[4], token) or -1, tonumber(ticket), now_us()}
end

