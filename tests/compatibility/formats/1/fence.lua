-- include mistyped.lua
local clock, clock_text
-- The time at which the script looked first.
local function now_us()
  if not clock then
    local t = redis.call('TIME')
    clock, clock_text = t[1] * 1000000 + t[2], t[1] .. string.sub('00000' .. t[2], -6)
  end
  return clock
end

-- A whole number as a text. To write one is dear; the time comes as one.
local function text(n)
  if type(n) == 'string' then return n end
  return n == clock and clock_text or string.format('%.0f', n)
end

-- How long a fence is kept: until 24 h after the later of the lock's end and the moment that the fence reads as.
local function keep_ms(fence, now, ttl)
  if fence == now and tonumber(ttl) <= 30000 then return '86430000' end
  return text(math.max(tonumber(ttl), (fence - now) / 1000) + 86400000)
end

-- Whether a fence of other servers is not to be taken over: a broken clock of one must not poison the others.
local function too_high(fence, now) return fence > now + 3600000000 or fence >= 9007199254740992 end

-- Stores and gives a fence above every earlier one: the proposal, or this server's clock where they differ by more
-- than 500 ms. An error as a table. Written before the lock: a script that fails leaves no lock behind.
local function next_fence(key, proposal, ttl)
  local last = redis.pcall('GET', key)
  if type(last) == 'table' then return mistyped(last, 'NOTAFENCE', key) end
  local now = now_us()
  local fence = tonumber(proposal)
  if math.abs(fence - now) > 500000 then fence = now end
  if last then
    local n = tonumber(last)
    if not n then return redis.error_reply('NOTAFENCE string ' .. key) end
    if n >= fence then fence = n + 1 end
  end
  if fence > 9007199254740991 then return redis.error_reply('FENCEEXHAUSTED ' .. key) end
  local stored = redis.pcall('SET', key, text(fence), 'PX', keep_ms(fence, now, ttl))
  if stored.err then return stored end
  return fence
end

