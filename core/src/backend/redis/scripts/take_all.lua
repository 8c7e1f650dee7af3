-- KEYS (lock fence label queue)...  ARGV ttl_ms label token... keep_fence_ms
-- Takes several locks with one fence for all, if each is free and nobody waits for it. Replies {1, fence}, or
-- {0, which one is not, its PTTL}, counted from 0; a PTTL of -2 says that it is free, but that somebody waits.
-- include fence.lua
local ttl, label = ARGV[1], ARGV[2]
for i = 1, #KEYS, 4 do
  local owner = redis.pcall('GET', KEYS[i])
  if type(owner) == 'table' then return mistyped(owner, 'NOTALOCK', KEYS[i]) end
  local ours = owner == ARGV[3 + (i - 1) / 4] -- the same call sent again on a new connection
  if not ours and (owner or redis.call('EXISTS', KEYS[i + 3]) == 1) then return {0, (i - 1) / 4, redis.call('PTTL', KEYS[i])} end
end
local fence = 0
for i = 2, #KEYS, 4 do
  local next = next_fence(KEYS[i], fence, ttl)
  if type(next) == 'table' then return next end
  fence = math.max(fence, next)
end
for i = 1, #KEYS, 4 do
  redis.call('SET', KEYS[i + 1], text(fence), 'PX', keep_ms(fence, now_us(), ttl, ARGV[3 + #KEYS / 4]))
  if label ~= '' then redis.pcall('SET', KEYS[i + 2], label, 'PX', ttl) else redis.call('DEL', KEYS[i + 2]) end
  redis.call('SET', KEYS[i], ARGV[3 + (i - 1) / 4], 'PX', ttl)
end
return {1, fence}
