-- Stores the server's grace period as "TERM SINCE_MS LENGTH_MS". `term` changes with each restart and each promotion, so a record with
-- another one comes from a snapshot or a former primary. A record of this term is kept, but lasts at least min_ms.
-- Replies {the ms that are left, the record}.
local key = unpack(KEYS)
local term, if_missing_ms, if_replaced_ms, min_ms, ttl_ms = unpack(ARGV)
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local stored_term, since, length = string.match(redis.call('GET', key) or '', '^(%S+) (%d+) (%d+)$')
if stored_term ~= term then
  since, length = now, stored_term and if_replaced_ms or if_missing_ms
elseif now - since > ttl_ms / 2 then
  since, length, min_ms = now, 0, 0
end
-- The clock may have been set back.
since, length = math.min(since + 0, now), math.max(math.min(length + 0, if_replaced_ms + 0), min_ms + 0)
local record = string.format('%s %.0f %.0f', term, since, length)
redis.call('SET', key, record, 'PX', ttl_ms)
return {math.max(since + length - now, 0), record}
