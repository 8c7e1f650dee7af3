-- KEYS holders fence label queue  ARGV token ttl_ms proposal_us label enqueue ticket window_ms prefix inquire
-- As try.lua of a lock, where several can hold: comes in if there is room and nobody who is alive waits for it longer. With
-- enqueue = 2 it stands in no queue, as no message reaches it, but asks again soon.
-- include shared/holders.lua
local token, ttl, window, prefix = ARGV[1], tonumber(ARGV[2]), ARGV[7], ARGV[8]
local wrong = expire()
if wrong then return wrong end
local blocked = admit(prefix, window, token)
-- A writer that polls is not kept out by the readers that it keeps out.
if ARGV[5] == '2' and mode(token) == 'w' and redis.call('ZCARD', KEYS[1]) == 0 then blocked = nil end
local mine = completes(token)
-- Readers do not exclude each other, so they all have the same fingerprint.
local function busy(reply)
  if ARGV[9] ~= '1' then return reply end
  local holder = redis.call('ZRANGE', KEYS[1], 0, 0)[1]
  reply[6] = holder and mode(holder) == 'w' and redis.sha1hex(holder) or 'readers'
  return reply
end
if not mine and (blocked or not room(token)) then
  if ARGV[5] ~= '1' then
    if ARGV[5] == '2' and mode(token) == 'w' then keep_readers_out() end
    return busy({0, free_in(), -1, 0, now_us()})
  end
  local ticket = stand(token, ARGV[6])
  if type(ticket) == 'table' then return ticket end
  -- Whether all that wait know of the same number of permits can be seen by any other.
  local _, known = permits(token)
  local others = known > 0 and redis.call('ZRANGE', KEYS[4], 0, 1) or {}
  local _, other = permits(others[1] == token and others[2] or others[1] or token)
  if known ~= other then
    local noted = redis.pcall('HGET', KEYS[3], 'permits')
    local most = math.max(known, other, type(noted) == 'string' and tonumber(noted) or 0)
    note('permits', text(most), math.max(free_in(), 0) + 5000)
  end
  -- An earlier ticket than those that wait may have room.
  local is_first = redis.call('ZRANK', KEYS[4], token) == 0
  if is_first then admit(prefix, window, token) end
  mine = completes(token)
  if not mine then
    if is_first and ARGV[9] == '1' then
      for _, owner in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do
        redis.pcall('PUBLISH', channel(prefix, owner), 'inquire ' .. owner .. ' ' .. ticket .. ' ' .. KEYS[1])
      end
    end
    -- Where only the first keeps it out, that one may be asleep.
    return busy(in_queue(token, ticket, room(token) and math.min(free_in(), 5000) or free_in()))
  end
end
-- A writer that has it already keeps its fence: nobody else can have taken one.
local fence = mine and mode(token) == 'w' and tonumber(redis.call('GET', KEYS[2]) or '')
fence = fence or new_fence(token, ARGV[3], ttl)
if type(fence) == 'table' then return fence end
redis.pcall('ZREM', KEYS[4], token)
if mode(token) == 'w' then redis.pcall('HDEL', KEYS[3], 'writer') end
hold(token, ttl, ARGV[4])
return {1, fence}
