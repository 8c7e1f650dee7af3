-- Sets a key's TTL to its current value. This changes nothing, but is a write that WAIT can wait for. A key without a TTL, such as a
-- drop-in's lock that never expires, is set to its value instead. Replies 1, or 0 if the key is missing.
local key = unpack(KEYS)
local pttl = redis.call('PTTL', key)
if pttl == -1 then return redis.call('SET', key, redis.call('GET', key)) and 1 end
return pttl > 0 and redis.call('PEXPIRE', key, pttl) or 0
