-- Appends items to a shadow key, the temporary copy that swap_shadow.lua later renames. The items follow the named arguments.
-- Replies {1, the new size}, or {0} if the size was not the expected one: the key has expired, was evicted, or was changed by someone else.
local shadow_key = unpack(KEYS)
local ttl_ms, size_command, expected_size, append_command = unpack(ARGV, 1, 4)
local size = redis.pcall(size_command, shadow_key)
if type(size) == 'table' then return size end
if size ~= tonumber(expected_size) then return {0} end
local append_reply = redis.pcall(append_command, shadow_key, unpack(ARGV, 5))
if type(append_reply) == 'table' and append_reply.err then return append_reply end
-- This must come after the append: once a script has written, a server that is out of memory accepts its other writes too.
local expire_reply = redis.pcall('PEXPIRE', shadow_key, ttl_ms)
if type(expire_reply) == 'table' then
  redis.pcall('UNLINK', shadow_key)
  return expire_reply
end
return {1, redis.call(size_command, shadow_key)}
