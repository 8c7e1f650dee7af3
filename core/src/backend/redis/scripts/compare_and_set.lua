-- Sets the key if it has the expected value. Without new_value the key is deleted. Without ttl_ms it keeps its TTL.
-- Replies 1 if the value was the expected one, or 0.
local key = unpack(KEYS)
local expected, new_value, ttl_ms = unpack(ARGV)
-- include lib/mistyped.lua
local value = redis.pcall('GET', key)
if type(value) == 'table' then return type_error(value, 'NOTASTRING', key) end
if value ~= expected then return 0 end
local reply
if not new_value then
  reply = redis.pcall('DEL', key)
elseif ttl_ms then
  reply = redis.pcall('SET', key, new_value, 'PX', ttl_ms)
else
  reply = redis.pcall('SET', key, new_value, 'KEEPTTL')
end
return type(reply) == 'table' and reply.err and reply or 1
