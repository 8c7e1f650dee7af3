-- Read-only. Replies {number of waiters, then the client ID of each waiter up to last_rank}. Tokens never leave the server.
local queue_key = unpack(KEYS)
local last_rank = unpack(ARGV)
local reply = {redis.call('ZCARD', queue_key)}
for i, token in ipairs(redis.call('ZRANGE', queue_key, 0, last_rank)) do reply[i + 1] = string.sub(token, 1, CLIENT_ID_LEN) end
return reply
