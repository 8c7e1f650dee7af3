-- KEYS lock fence label queue  ARGV token ttl_ms proposal_us label enqueue ticket window_ms prefix inquire fence_ms
-- Takes the lock if it is free and nobody who is alive waits for it longer; else, with enqueue = 1, stands in the
-- queue: at the ticket, or with 0 behind all others. Replies {1, fence}, or {0, PTTL of the holder, rank, ticket, this
-- server's clock} (rank -1: not in the queue). With inquire = 1 (a quorum) the holder is told when an earlier ticket than all others
-- comes, and the reply ends in a fingerprint of the holder's token.
-- Mostly nobody holds it, nobody waits, and the clock is past the last fence. Each call, each function and each number that becomes a text
-- takes the server's time, so that case comes before all of them.
if ARGV[10] and redis.pcall('EXISTS', KEYS[1], KEYS[3], KEYS[4]) == 0 then
  local t, written = redis.call('TIME'), ARGV[3]
  local fence = t[1] * 1000000 + t[2]
  if written ~= '0' and math.abs(written - fence) <= 500000 then
    fence = written + 0
  else
    written = t[1] .. (#t[2] == 6 and t[2] or string.sub('00000' .. t[2], -6))
  end
  local last = redis.pcall('SET', KEYS[2], written, 'PX', ARGV[10], 'GET')
  if not last or (tonumber(last) or fence) < fence then
    if ARGV[4] ~= '' then redis.pcall('SET', KEYS[3], ARGV[4], 'PX', ARGV[2]) end
    redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
    return {1, fence}
  end
  -- It gets its TTL below; or it is no fence, and must not run out as one.
  if type(last) == 'string' then redis.call('SET', KEYS[2], last) end
end
-- include fence.lua
-- include hand_over.lua
local token, ttl, prefix = ARGV[1], ARGV[2], ARGV[8]

local function label()
  if ARGV[4] ~= '' then redis.pcall('SET', KEYS[3], ARGV[4], 'PX', ttl) else redis.call('DEL', KEYS[3]) end
end

local owner = redis.pcall('GET', KEYS[1])
if type(owner) == 'table' then return mistyped(owner, 'NOTALOCK', KEYS[1]) end
if owner == token then -- ours already: handed over, or the same call sent again on a new connection
  local fence = tonumber(redis.call('GET', KEYS[2]) or '') or next_fence(KEYS[2], ARGV[3], ttl)
  if type(fence) == 'table' then return fence end
  label()
  redis.call('PEXPIRE', KEYS[1], math.max(redis.call('PTTL', KEYS[1]), ttl))
  redis.pcall('ZREM', KEYS[4], token)
  return {1, fence}
end
local ahead = not owner and first(prefix, token)
if not owner and (not ahead or ahead == token) then
  local fence = next_fence(KEYS[2], ARGV[3], ttl, ARGV[10] and ARGV[10] - ttl)
  if type(fence) == 'table' then return fence end
  label()
  if ahead then redis.call('ZREM', KEYS[4], token) end
  redis.call('SET', KEYS[1], token, 'PX', ttl)
  if ahead then tell_first(prefix, ttl) end
  return {1, fence}
end
local function busy(reply)
  local holder = ARGV[9] == '1' and (owner or redis.call('GET', KEYS[1]))
  if holder then reply[6] = (#holder == 73 and '' or 'foreign ') .. redis.sha1hex(holder) end
  return reply
end
if ARGV[5] ~= '1' then
  if ahead then hand_over(prefix, ARGV[7]) end
  return busy({0, redis.call('PTTL', KEYS[1]), -1, 0, now_us()})
end
local ticket = stand(token, ARGV[6])
if type(ticket) == 'table' then return ticket end
if ahead then hand_over(prefix, ARGV[7]) end
if ARGV[9] == '1' and owner and redis.call('ZRANK', KEYS[4], token) == 0 then
  redis.pcall('PUBLISH', channel(prefix, owner), 'inquire ' .. owner .. ' ' .. ticket .. ' ' .. KEYS[1])
end
return busy(in_queue(token, ticket, redis.call('PTTL', KEYS[1])))
