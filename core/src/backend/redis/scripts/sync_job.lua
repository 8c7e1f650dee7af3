-- KEYS result attempts tombstone  ARGV forgotten_result forgotten_attempts tombstone_ms [result result_ms]
-- Brings one server of a quorum up to date. The tombstone holds two fences: results and attempt counts up to these are forgotten.
-- A result replaces only an older one. Replies 1.
local function fence_at(key, pattern) return tonumber(string.match(redis.call('GET', key) or '', pattern) or 0) end

local known_result, known_attempts = fence_at(KEYS[3], '^%d+'), fence_at(KEYS[3], '%d+$')
local forgotten_result, forgotten_attempts = math.max(known_result, tonumber(ARGV[1])), math.max(known_attempts, tonumber(ARGV[2]))
local stored, offered = fence_at(KEYS[1], '^%d+'), tonumber(string.match(ARGV[4] or '0', '^%d+'))
-- Deleting comes first: a server that is out of memory lets a script write only after that.
if stored <= forgotten_result then redis.call('DEL', KEYS[1]) end
if fence_at(KEYS[2], '%d+$') <= math.max(forgotten_attempts, offered) then redis.call('DEL', KEYS[2]) end
if forgotten_result > known_result or forgotten_attempts > known_attempts then
  local ttl = math.max(redis.call('PTTL', KEYS[3]), tonumber(ARGV[3]))
  redis.call('SET', KEYS[3], string.format('%.0f %.0f', forgotten_result, forgotten_attempts), 'PX', string.format('%.0f', ttl))
end
if offered > math.max(stored, forgotten_result) then redis.call('SET', KEYS[1], ARGV[4], 'PX', ARGV[5]) end
return 1
