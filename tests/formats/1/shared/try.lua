-- KEYS holders fence label queue  ARGV token ttl_ms proposal_us label enqueue ticket window_ms prefix inquire
-- As try.lua of a lock, where several can hold: comes in if there is room and nobody who is alive waits for it longer.
-- include shared/holders.lua
local token, ttl, window, prefix = ARGV[1], tonumber(ARGV[2]), ARGV[7], ARGV[8]
local wrong = expire()
if wrong then return wrong end
local blocked = admit(prefix, window, token)
local mine = holds(token)
if not mine and (blocked or not room(token)) then
  if ARGV[5] ~= '1' then return {0, free_in(), -1, 0, now_us()} end
  local ticket = stand(token, ARGV[6])
  if type(ticket) == 'table' then return ticket end
  -- An earlier ticket than those that wait may have room.
  local is_first = redis.call('ZRANK', KEYS[4], token) == 0
  if is_first then admit(prefix, window, token) end
  mine = holds(token)
  if not mine then
    if is_first and ARGV[9] == '1' then
      for _, owner in ipairs(redis.call('ZRANGE', KEYS[1], 0, -1)) do
        redis.pcall('PUBLISH', channel(prefix, owner), 'inquire ' .. owner .. ' ' .. ticket .. ' ' .. KEYS[1])
      end
    end
    -- Where only the first keeps it out, that one may be asleep.
    return in_queue(token, ticket, room(token) and math.min(free_in(), 5000) or free_in())
  end
end
-- A writer that has it already keeps its fence: nobody else can have taken one.
local fence = mine and mode(token) == 'w' and tonumber(redis.call('GET', KEYS[2]) or '')
fence = fence or new_fence(token, ARGV[3], ttl)
if type(fence) == 'table' then return fence end
redis.pcall('ZREM', KEYS[4], token)
hold(token, ttl, ARGV[4])
return {1, fence}
