-- include fence.lua
-- include queue.lua
-- Who holds a lock that several can hold: KEYS[1] is a sorted set of owner tokens, each with when it runs out, in ms by this
-- server's clock. Behind the 73 characters of a token stands what it may do: `r` reads, `w` writes alone, a number N has one
-- of N permits, and `R.n` has n of R + n: other versions, which read that as a number, let it in while R at most are held. For
-- each permit but the first there is one more member, TOKEN+2 and so on. KEYS[3] has their labels, and notes on those who wait.
local function mode(token) return string.sub(token, 74) end

-- Whether it takes several permits at once.
local function several(token) return string.find(token, '.', 74, true) end

-- How many permits it takes, and how many there are, as its program knows.
local function permits(token)
  if not several(token) then return 1, tonumber(mode(token)) or 0 end
  local rest, n = string.match(mode(token), '^(%d+)%.(%d+)')
  return tonumber(n), rest + n
end

-- Its members, with what `score` is to stand before each.
local function members(token, score)
  local all = {}
  for i = 1, (permits(token)) do
    if score then all[#all + 1] = score end
    all[#all + 1] = i == 1 and token or token .. '+' .. i
  end
  return unpack(all)
end

-- Drops the holders that have run out. Gives an error if the key is something else.
local function expire()
  local now = text(math.floor(now_us() / 1000))
  local over = redis.pcall('ZRANGEBYSCORE', KEYS[1], '-inf', now, 'LIMIT', 0, 1000)
  if over.err then return mistyped(over, 'NOTALOCK', KEYS[1]) end
  if over[1] then
    redis.call('ZREM', KEYS[1], unpack(over))
    redis.pcall('HDEL', KEYS[3], unpack(over))
  end
end

local function holds(token)
  local till = redis.call('ZSCORE', KEYS[1], token)
  return till and tonumber(till) > now_us() / 1000
end

-- Keeps something beside the holders, for so long at least.
local function note(field, what, ms)
  redis.pcall('HSET', KEYS[3], field, what)
  if redis.pcall('PTTL', KEYS[3]) <= ms then redis.pcall('PEXPIRE', KEYS[3], text(ms + 1)) end
end

local function readers_hold() return mode(redis.call('ZRANGE', KEYS[1], 0, 0)[1] or '') == 'r' end

-- Whether it may come in beside those that hold.
local function room(token)
  local holders, wants = redis.call('ZCARD', KEYS[1]), mode(token)
  local writer_until = wants == 'r' and KEYS[3] and tonumber(redis.pcall('HGET', KEYS[3], 'writer'))
  if writer_until and now_us() / 1000 < writer_until then return false end
  if holders == 0 then return true end
  if wants == 'w' then return false end
  if wants == 'r' then return readers_hold() end
  if not several(token) then return holders < tonumber(wants) end
  local takes, all = permits(token)
  return holders + takes <= all
end

-- A writer that no message reaches stands in no queue: until it has asked again no reader comes in, also when the last has left.
local function keep_readers_out()
  if not readers_hold() then return end
  note('writer', text(math.floor(now_us() / 1000) + 1500), 1500)
end

-- Makes it a holder for at least so long. Never shortens.
local function hold(token, ttl_ms, label)
  local till = math.ceil(now_us() / 1000) + ttl_ms
  if till > tonumber(redis.call('ZSCORE', KEYS[1], token) or '0') then
    if several(token) then
      redis.call('ZADD', KEYS[1], members(token, text(till)))
    else
      redis.call('ZADD', KEYS[1], text(till), token)
    end
  end
  -- Both keys outlive the last holder.
  if redis.call('PTTL', KEYS[1]) <= ttl_ms then redis.call('PEXPIRE', KEYS[1], text(ttl_ms + 1)) end
  if label and label ~= '' then note(token, label, ttl_ms) end
end

-- Ends its hold; whether it had one. The notes for repair.lua must not outlive the holders, who are back at work by then.
local function leave(token)
  redis.pcall('HDEL', KEYS[3], token, 'restored', 'broken')
  if several(token) then redis.pcall('ZREM', KEYS[1], select(2, members(token))) end
  return redis.pcall('ZREM', KEYS[1], token) == 1
end

-- Whether it holds, and has or can have all its permits: an earlier version lets a waiter in that takes several, but holds one
-- for it.
local function completes(token)
  if not holds(token) then return false end
  if not several(token) then return true end
  local takes, all = permits(token)
  if redis.call('ZSCORE', KEYS[1], token .. '+' .. takes) or redis.call('ZCARD', KEYS[1]) - 1 + takes <= all then
    return true
  end
  leave(token)
  return false
end

-- In how many ms the first holder runs out, if it is not renewed; -2 without any.
local function free_in()
  local first = redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES')[2]
  return first and math.max(0, math.ceil(tonumber(first) - now_us() / 1000)) or -2
end

-- The fence of a new holder, or an error. Readers have that of the last writer.
local function new_fence(token, proposal, ttl_ms)
  local last = mode(token) == 'r' and redis.pcall('GET', KEYS[2])
  last = type(last) == 'string' and tonumber(last)
  if not last then return next_fence(KEYS[2], proposal, ttl_ms) end
  -- The fence must outlive the reader, whose renewals compare it.
  if redis.call('PTTL', KEYS[2]) < 43200000 + tonumber(ttl_ms) then
    redis.pcall('PEXPIRE', KEYS[2], keep_ms(last, now_us(), ttl_ms))
  end
  return last
end

-- Whether the first waiter has not looked for 5 s, as it does every second once it is told that it is first: it must not keep
-- out those who have room. When it goes on it comes back at its ticket. KEYS[3] notes who is first, and when it looked.
local function asleep(prefix, head, looks)
  local now = math.floor(now_us() / 1000)
  local known, looked = string.match(tostring(redis.pcall('HGET', KEYS[3], 'first')), '^(%S+) (%d+)$')
  if known == head and not looks then return now - tonumber(looked) > 5000 end
  note('first', head .. ' ' .. text(now), 10000)
  if not looks then tell_first(prefix, free_in(), head) end
  return false
end

-- Lets in a waiter that has room, for as long as it may take to claim it; whether it could.
local function let_in(prefix, window_ms, waiter)
  local fence = new_fence(waiter, 0, window_ms)
  if type(fence) ~= 'number' then return false end
  redis.call('ZREM', KEYS[4], waiter)
  hold(waiter, tonumber(window_ms))
  -- Nobody has heard it: it is dead, or may not be told, and asks.
  local told = tell_granted(prefix, waiter, fence, window_ms)
  if type(told) ~= 'number' or told == 0 then leave(waiter) end
  return true
end

-- A waiter whose program knows of fewer permits than others keeps out only those that know of no more: it would hold up a
-- deploy that raises them. So these come in past `head`, which has no room. Whether one of them keeps `newcomer` out, which
-- stands in no queue.
local function pass(prefix, window_ms, head, newcomer)
  local _, most = permits(head)
  local _, known = permits(newcomer or head)
  -- Rarely there are any, so that is noted.
  local noted = redis.pcall('HGET', KEYS[3], 'permits')
  if known <= most and (type(noted) ~= 'string' or tonumber(noted) <= most) then return true end
  local alike = true
  for _, waiter in ipairs(redis.call('ZRANGE', KEYS[4], 1, 1000)) do
    local _, knows = permits(waiter)
    alike = alike and knows == most
    if knows > most and listens(channel(prefix, waiter)) then
      if not (room(waiter) and let_in(prefix, window_ms, waiter)) then most = knows end
    end
  end
  if alike then redis.pcall('HDEL', KEYS[3], 'permits') end
  return known <= most
end

-- Lets in the first waiters that have room. Gives the first one that has not, if it keeps `me` out, who looks.
local function admit(prefix, window_ms, me)
  while true do
    local head = first(prefix)
    if not head then
      redis.pcall('HDEL', KEYS[3], 'first', 'permits')
      return
    end
    if room(head) then
      if not let_in(prefix, window_ms, head) then return head end
    elseif asleep(prefix, head, head == me) then
      redis.call('ZREM', KEYS[4], head)
    else
      return pass(prefix, window_ms, head, me) and head
    end
  end
end

