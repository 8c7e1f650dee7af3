-- Restores a lock on a server that has lost it. After a restart (restarted = 1), a holder with a smaller fence comes from a snapshot, and
-- is replaced, and the same grant gets back the extensions that the snapshot lacks. Replies 1, or 0 if the server has a larger fence or
-- another holder. The reply is never counted as a vote.
local lock_key, fence_key, label_key = unpack(KEYS)
local token, ttl_ms, fence, label, restarted = unpack(ARGV)
-- include lib/fence.lua
local stored_fence = tonumber(redis.call('GET', fence_key) or '0')
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
if stored_fence > tonumber(fence) then return 0 end
local owner = redis.pcall('GET', lock_key)
if owner == token and restarted == '1' and stored_fence == tonumber(fence) then
  local left_ms = redis.call('PTTL', lock_key)
  if left_ms < 0 or left_ms >= tonumber(ttl_ms) then return 1 end
elseif owner then
  -- Other libraries issue no fence, so the age of their locks is unknown.
  local has_fence = type(owner) == 'string' and #owner == BASE_TOKEN_LEN and string.match(owner, '^%x+%.%x+$')
  if not (restarted == '1' and has_fence and stored_fence > 0 and stored_fence < tonumber(fence)) then return 0 end
  if owner == token then ttl_ms = format_int(math.max(redis.call('PTTL', lock_key), tonumber(ttl_ms))) end
  redis.call('DEL', label_key)
end
redis.call('SET', fence_key, fence, 'PX', fence_ttl(fence, now_us(), ttl_ms))
if label ~= '' then redis.call('SET', label_key, label, 'PX', ttl_ms) end
redis.call('SET', lock_key, token, 'PX', ttl_ms)
return 1
