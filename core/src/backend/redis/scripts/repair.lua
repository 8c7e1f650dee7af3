-- KEYS lock fence label  ARGV token ttl_ms fence label restarted
-- Restores a lock on a server that has lost it. Replies 1, or 0 if the server has a larger fence or another holder. After a restart
-- (restarted = 1), a holder with a smaller fence comes from a snapshot, and is replaced. The reply is never counted as a vote.
-- include fence.lua
local token, ttl_ms, fence, label, restarted = ARGV[1], ARGV[2], ARGV[3], ARGV[4], ARGV[5] == '1'
local stored = tonumber(redis.call('GET', KEYS[2]) or '0')
if stored > tonumber(fence) then return 0 end
local owner = redis.pcall('GET', KEYS[1])
if owner then
  -- Other libraries take no fence, so nothing shows how old their locks are.
  local fenced = type(owner) == 'string' and #owner == 73 and string.match(owner, '^%x+%.%x+$')
  if not (restarted and fenced and stored > 0 and stored < tonumber(fence)) then return 0 end
  if owner == token then ttl_ms = text(math.max(redis.call('PTTL', KEYS[1]), tonumber(ttl_ms))) end
  redis.call('DEL', KEYS[3])
end
redis.call('SET', KEYS[2], fence, 'PX', keep_ms(fence, now_us(), ttl_ms))
if label ~= '' then redis.call('SET', KEYS[3], label, 'PX', ttl_ms) end
redis.call('SET', KEYS[1], token, 'PX', ttl_ms)
return 1
