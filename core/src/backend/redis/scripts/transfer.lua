-- Moves an amount from one counter to another. The target's balance must not exceed max_target_balance beforehand, or the sum would
-- overflow 64 bits. Replies {1, source balance, target balance}, or {0} if the source has less than the amount.
local source_key, target_key = unpack(KEYS)
local amount, max_target_balance = unpack(ARGV)
-- include lib/integer.lua
local source_balance = get_integer(source_key)
if type(source_balance) == 'table' then return source_balance end
local target_balance = get_integer(target_key)
if type(target_balance) == 'table' then return target_balance end
if not at_least(source_balance, amount) then return {0} end
if not at_least(max_target_balance, target_balance) then return redis.error_reply('TOOLARGE ' .. target_key) end
-- A server that refuses writes (memory, replicas, a full disk, ACL) refuses this first one, before anything has changed. The second write
-- uses the same command, so it is not refused after the first has succeeded.
local reply = redis.pcall('INCRBY', source_key, '-' .. amount)
if type(reply) == 'table' then return reply end
redis.call('INCRBY', target_key, amount)
return {1, redis.call('GET', source_key), redis.call('GET', target_key)}
