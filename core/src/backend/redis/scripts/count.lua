-- Changes a bounded counter. `command` is DECRBY, which runs if the value is at least `bound`, or INCRBY, which runs if it is at most
-- `bound`. With an empty bound, neither runs. If `initial` is given, a missing key is created with that value and ttl_ms ('' means no
-- expiry). Replies {1, the new value} or {0}. An empty `initial` creates nothing, and replies {-1} if the key is missing.
local key = unpack(KEYS)
local command, amount, bound, initial, ttl_ms = unpack(ARGV)
-- include lib/integer.lua
local value, is_missing = get_integer(key, initial)
if type(value) == 'table' then return value end
if is_missing and initial == '' then return {-1} end
local decrements = command == 'DECRBY'
if bound == '' or not at_least(decrements and value or bound, decrements and bound or value) then return {0} end
if is_missing then
  local created = ttl_ms == '' and redis.pcall('SET', key, value) or redis.pcall('SET', key, value, 'PX', ttl_ms)
  if created.err then return created end
end
local reply = redis.pcall(command, key, amount)
if type(reply) == 'table' then
  if is_missing then redis.pcall('DEL', key) end
  return reply
end
return {1, redis.call('GET', key)}
