-- Stores a scheduled job's record, which starts with its version: two numbers. It never replaces a later version.
-- Replies 1, or 0 if the token does not hold the job's lock or the record is outdated.
local lock_key, record_key = unpack(KEYS)
local token, ttl_ms, record, in_quorum = unpack(ARGV)
local is_owner = redis.call('GET', lock_key) == token
-- In a quorum, the servers that did not grant the lock get the record too, so that it survives a restart of the others.
if not is_owner and in_quorum ~= '1' then return 0 end
local function version(text)
  local major, minor = string.match(text or '', '^(%d+) (%d+)')
  return tonumber(major or 0), tonumber(minor or 0)
end
local major, minor = version(record)
local stored_major, stored_minor = version(redis.call('GET', record_key))
if stored_major > major or stored_major == major and stored_minor > minor then return 0 end
redis.call('SET', record_key, record, 'PX', ttl_ms)
return is_owner and 1 or 0
