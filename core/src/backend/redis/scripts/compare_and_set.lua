-- KEYS key
-- ARGV expected [new [ttl_ms]]: without new the key is deleted, without ttl_ms it keeps the TTL that it has. Replies 1 if
-- the value was the expected one.
-- include mistyped.lua
local value = redis.pcall('GET', KEYS[1])
if type(value) == 'table' then return mistyped(value, 'NOTASTRING', KEYS[1]) end
if value ~= ARGV[1] then return 0 end
local done
if not ARGV[2] then
  done = redis.pcall('DEL', KEYS[1])
elseif ARGV[3] then
  done = redis.pcall('SET', KEYS[1], ARGV[2], 'PX', ARGV[3])
else
  done = redis.pcall('SET', KEYS[1], ARGV[2], 'KEEPTTL')
end
return type(done) == 'table' and done.err and done or 1
