-- KEYS queue  ARGV last
-- Reads only. Replies {how many wait, then the client of each, up to the place `last`}. The tokens stay here.
local reply = {redis.call('ZCARD', KEYS[1])}
for i, token in ipairs(redis.call('ZRANGE', KEYS[1], 0, ARGV[1])) do reply[i + 1] = string.sub(token, 1, 32) end
return reply
