-- KEYS key
-- ARGV verb n limit [start ttl_ms]: DECRBY n if the value is at least the limit, INCRBY n if it is at most the limit; with an
-- empty limit not at all. A key that is not there is made with the value `start`, if that is given, and an empty ttl_ms for good.
-- Replies {1, the new value} or {0}.
-- include integer.lua
local value, absent = integer(KEYS[1], ARGV[4])
if type(value) == 'table' then return value end
local limit = ARGV[3]
local down = ARGV[1] == 'DECRBY'
if limit == '' or not at_least(down and value or limit, down and limit or value) then return {0} end
if absent then
  local made = ARGV[5] == '' and redis.pcall('SET', KEYS[1], value) or redis.pcall('SET', KEYS[1], value, 'PX', ARGV[5])
  if made.err then return made end
end
local done = redis.pcall(ARGV[1], KEYS[1], ARGV[2])
if type(done) == 'table' then
  if absent then redis.pcall('DEL', KEYS[1]) end
  return done
end
return {1, redis.call('GET', KEYS[1])}
