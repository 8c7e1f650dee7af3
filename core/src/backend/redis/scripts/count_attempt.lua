-- Counts one attempt to run a job. A second call with the same fence only resets the count's TTL; with refresh = 1, nothing else is done.
-- known_count is optional. It is the count on the other servers of a quorum, in case this server missed an attempt.
-- Replies {1}, {0} (the token does not hold the lock) or {-1} (max_attempts have failed; the count then expires within keep_ms).
local lock_key, attempts_key = unpack(KEYS)
local token, fence, max_attempts, keep_ms, ttl_ms, refresh, in_quorum, known_count = unpack(ARGV)
local is_owner = redis.call('GET', lock_key) == token
-- In a quorum, the servers that did not grant the lock count too. Otherwise another majority would see fewer attempts.
if not is_owner and in_quorum ~= '1' then return {0} end
local count, counted_fence = string.match(redis.call('GET', attempts_key) or '', '^(%d+) (%d+)$')
count = tonumber(count) or 0
if counted_fence ~= fence then
  if refresh == '1' then return {0} end
  count = math.max(count, tonumber(known_count or 0))
  if count >= tonumber(max_attempts) then
    if is_owner and redis.call('PTTL', attempts_key) > tonumber(keep_ms) then redis.call('PEXPIRE', attempts_key, keep_ms) end
    return {-1}
  end
  count = count + 1
end
redis.call('SET', attempts_key, count .. ' ' .. fence, 'PX', ttl_ms)
return {is_owner and 1 or 0}
