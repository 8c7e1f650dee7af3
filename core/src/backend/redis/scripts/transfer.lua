-- KEYS from to
-- ARGV amount most: moves the amount unless `from` has less, which is {0}. Replies {1, from, to}. `to` may have at most
-- `most` before, or it would exceed 64 bits.
-- include integer.lua
local from = integer(KEYS[1])
if type(from) == 'table' then return from end
local to = integer(KEYS[2])
if type(to) == 'table' then return to end
if not at_least(from, ARGV[1]) then return {0} end
if not at_least(ARGV[2], to) then return redis.error_reply('TOOLARGE ' .. KEYS[2]) end
-- If the server refuses to write (memory, replicas, a full disk, rights), it is here: then nothing has happened. The second
-- is the same command, so it is not refused where the first was not.
local done = redis.pcall('INCRBY', KEYS[1], '-' .. ARGV[1])
if type(done) == 'table' then return done end
redis.call('INCRBY', KEYS[2], ARGV[1])
return {1, redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])}
