-- KEYS holders fence label  ARGV token ttl_ms fence label restarted
-- As repair.lua, where several can hold. They return in any order, so KEYS[3] notes the fence that the last restore left: while the fence
-- is still that one, nothing was granted since.
-- include shared/holders.lua
local token, ttl_ms, fence, label, restarted = ARGV[1], tonumber(ARGV[2]), tonumber(ARGV[3]), ARGV[4], ARGV[5] == '1'
local function noted(field) return tonumber(redis.pcall('HGET', KEYS[3], field)) or 0 end
expire()
local stored, wants = tonumber(redis.call('GET', KEYS[2]) or '0'), mode(token)
local no_grant_since = stored <= fence or (wants ~= 'w' and stored == noted('restored'))
if wants == 'r' or wants == 'w' then
  if not no_grant_since then return 0 end
  -- A reader has the fence of the writer before it, so only a smaller one proves to a writer that the holders are older.
  local older = restarted and stored > 0 and (stored < fence or (stored == fence and wants == 'r'))
  local conflicts = redis.call('ZCARD', KEYS[1]) > 0 and not holds(token) and not (wants == 'r' and readers_hold())
  if conflicts and not older then return 0 end
  if conflicts then redis.call('DEL', KEYS[1]) end
elseif noted('broken') > fence or not (room(token) or (restarted and no_grant_since)) then
  -- Without a later grant, whoever takes up the room comes from a snapshot, and expires.
  return 0
end
if stored < fence then redis.call('SET', KEYS[2], ARGV[3], 'PX', keep_ms(fence, now_us(), ttl_ms)) end
if no_grant_since and wants ~= 'w' then note('restored', text(math.max(stored, fence)), ttl_ms) end
hold(token, ttl_ms, label)
return 1
