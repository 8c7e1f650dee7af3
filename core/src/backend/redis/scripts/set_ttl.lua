-- Changes the TTL of a lock that no lease relies on. The change is 'set', 'replace', 'add' or 'at least', and only 'set' applies to a lock
-- without expiry. As in redis-py, a result that is not positive changes nothing.
-- Replies {1, the TTL in ms or -1 for none}, or {0} if the token does not hold the lock or the change does not apply.
local lock_key, fence_key = unpack(KEYS)
local token, change, ms = unpack(ARGV)
-- include lib/fence.lua
if redis.call('GET', lock_key) ~= token then return {0} end
local old_ttl_ms, ttl_ms = redis.call('PTTL', lock_key), tonumber(ms)
if old_ttl_ms < 0 and change ~= 'set' then return {0} end
if change == 'add' then ttl_ms = old_ttl_ms + ttl_ms end
if change == 'at least' then ttl_ms = math.max(old_ttl_ms, ttl_ms) end
if ttl_ms <= 0 then return {1, old_ttl_ms} end
redis.call('PEXPIRE', lock_key, format_int(ttl_ms))
-- A watch forgets a lock whose fence has expired.
local fence_left_ms = redis.call('PTTL', fence_key)
if fence_left_ms >= 0 and fence_left_ms < ttl_ms + FENCE_MARGIN_MS then
  redis.call('PEXPIRE', fence_key, format_int(ttl_ms + FENCE_RETENTION_MS))
end
return {1, ttl_ms}
