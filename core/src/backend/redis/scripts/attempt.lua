-- KEYS lock attempts  ARGV token fence most keep_ms ttl_ms refresh quorum [known]
-- Counts that a job has begun. Replies {1}, or {0} if the lock is not ours, or {-1} if `most` attempts have failed; the count then
-- expires within keep_ms. A second call with the same fence only sets the TTL again, and with refresh = 1 it does nothing else.
-- `known` is the count that the other servers of a quorum have, in case this one missed an attempt.
local token, own_fence, most, keep_ms, ttl_ms, refresh, quorum, known = unpack(ARGV)
local ours = redis.call('GET', KEYS[1]) == token
-- On a quorum the servers that did not grant the lock count too. Otherwise another majority would know of fewer attempts.
if not ours and quorum ~= '1' then return {0} end
local count, fence = string.match(redis.call('GET', KEYS[2]) or '', '^(%d+) (%d+)$')
count = tonumber(count) or 0
if fence ~= own_fence then
  if refresh == '1' then return {0} end
  count = math.max(count, tonumber(known or 0))
  if count >= tonumber(most) then
    if ours and redis.call('PTTL', KEYS[2]) > tonumber(keep_ms) then redis.call('PEXPIRE', KEYS[2], keep_ms) end
    return {-1}
  end
  count = count + 1
end
redis.call('SET', KEYS[2], count .. ' ' .. own_fence, 'PX', ttl_ms)
return {ours and 1 or 0}
