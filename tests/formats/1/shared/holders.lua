-- include fence.lua
-- include queue.lua
-- Who holds a lock that several can hold: KEYS[1] is a sorted set of owner tokens, each with when it runs out, in ms by this
-- server's clock. Behind the 73 characters of a token stands what it may do: `r` reads, `w` writes alone, a number N has one
-- of N permits. KEYS[3] has their labels.
local function mode(token) return string.sub(token, 74) end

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

-- Whether it may come in beside those that hold.
local function room(token)
  local holders, wants = redis.call('ZCARD', KEYS[1]), mode(token)
  if holders == 0 then return true end
  if wants == 'w' then return false end
  if wants == 'r' then return mode(redis.call('ZRANGE', KEYS[1], 0, 0)[1]) == 'r' end
  return holders < tonumber(wants)
end

-- Makes it a holder for at least so long. Never shortens.
local function hold(token, ttl_ms, label)
  local till = math.ceil(now_us() / 1000) + ttl_ms
  if till > tonumber(redis.call('ZSCORE', KEYS[1], token) or '0') then
    redis.call('ZADD', KEYS[1], text(till), token)
  end
  -- Both keys outlive the last holder.
  if redis.call('PTTL', KEYS[1]) <= ttl_ms then redis.call('PEXPIRE', KEYS[1], text(ttl_ms + 1)) end
  if label and label ~= '' then
    redis.pcall('HSET', KEYS[3], token, label)
    if redis.pcall('PTTL', KEYS[3]) <= ttl_ms then redis.pcall('PEXPIRE', KEYS[3], text(ttl_ms + 1)) end
  end
end

-- Ends its hold; whether it had one.
local function leave(token)
  redis.pcall('HDEL', KEYS[3], token)
  return redis.pcall('ZREM', KEYS[1], token) == 1
end

-- In how many ms the first holder runs out, if it is not renewed; -2 without any.
local function free_in()
  local first = redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES')[2]
  return first and math.max(0, math.ceil(tonumber(first) - now_us() / 1000)) or -2
end

-- The fence of a new holder, or an error. Readers have that of the last writer.
local function new_fence(token, proposal, ttl_ms)
  local last = mode(token) == 'r' and redis.pcall('GET', KEYS[2])
  return type(last) == 'string' and tonumber(last) or next_fence(KEYS[2], proposal, ttl_ms)
end

-- Whether the first waiter has not looked for 5 s, as it does every second once it is told that it is first: it must not keep
-- out those who have room. When it goes on it comes back at its ticket. KEYS[3] notes who is first, and when it looked.
local function asleep(prefix, head, looks)
  local now = math.floor(now_us() / 1000)
  local known, looked = string.match(tostring(redis.pcall('HGET', KEYS[3], 'first')), '^(%S+) (%d+)$')
  if known == head and not looks then return now - tonumber(looked) > 5000 end
  redis.pcall('HSET', KEYS[3], 'first', head .. ' ' .. text(now))
  if redis.pcall('PTTL', KEYS[3]) < 10000 then redis.pcall('PEXPIRE', KEYS[3], 10000) end
  if not looks then tell_first(prefix, free_in(), head) end
  return false
end

-- Lets in the first waiters that have room, each for as long as it may take to claim it. Gives the first one that has not.
-- `me`: the waiter that looks.
local function admit(prefix, window_ms, me)
  while true do
    local head = first(prefix)
    if not head then
      redis.pcall('HDEL', KEYS[3], 'first')
      return
    end
    if room(head) then
      local fence = new_fence(head, 0, window_ms)
      if type(fence) ~= 'number' then return head end
      redis.call('ZREM', KEYS[4], head)
      hold(head, tonumber(window_ms))
      -- Nobody has heard it: it is dead, or may not be told, and asks.
      local told = tell_granted(prefix, head, fence, window_ms)
      if type(told) ~= 'number' or told == 0 then leave(head) end
    elseif asleep(prefix, head, head == me) then
      redis.call('ZREM', KEYS[4], head)
    else
      return head
    end
  end
end

