-- Brings a job's state on one server of a quorum up to date. The tombstone holds two fences: results up to the first and attempt counts
-- up to the second have been deleted. `result` is optional, starts with its fence, and replaces only an older result. Replies 1.
local result_key, attempts_key, tombstone_key = unpack(KEYS)
local result_cutoff, attempts_cutoff, tombstone_ttl_ms, result, result_ttl_ms = unpack(ARGV)
local function get_fence(key, pattern) return tonumber(string.match(redis.call('GET', key) or '', pattern) or 0) end

local old_result_cutoff, old_attempts_cutoff = get_fence(tombstone_key, '^%d+'), get_fence(tombstone_key, '%d+$')
result_cutoff = math.max(old_result_cutoff, tonumber(result_cutoff))
attempts_cutoff = math.max(old_attempts_cutoff, tonumber(attempts_cutoff))
local stored_fence, offered_fence = get_fence(result_key, '^%d+'), tonumber(string.match(result or '0', '^%d+'))
-- Delete first: a server that is out of memory lets a script write only after that.
if stored_fence <= result_cutoff then redis.call('DEL', result_key) end
if get_fence(attempts_key, '%d+$') <= math.max(attempts_cutoff, offered_fence) then redis.call('DEL', attempts_key) end
if result_cutoff > old_result_cutoff or attempts_cutoff > old_attempts_cutoff then
  local ttl_ms = math.max(redis.call('PTTL', tombstone_key), tonumber(tombstone_ttl_ms))
  redis.call('SET', tombstone_key, string.format('%.0f %.0f', result_cutoff, attempts_cutoff), 'PX', string.format('%.0f', ttl_ms))
end
if offered_fence > math.max(stored_fence, result_cutoff) then redis.call('SET', result_key, result, 'PX', result_ttl_ms) end
return 1
