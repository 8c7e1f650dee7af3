-- Sets a key's TTL to its current value. This changes nothing, but is a write that WAIT can wait for.
-- Replies 1, or 0 if the key is missing or has no TTL.
local key = unpack(KEYS)
local pttl = redis.call('PTTL', key)
return pttl > 0 and redis.call('PEXPIRE', key, pttl) or 0
