-- KEYS key
-- Writes a key that has a TTL and changes nothing. Replies 1, or 0 if there is none.
local left = redis.call('PTTL', KEYS[1])
return left > 0 and redis.call('PEXPIRE', KEYS[1], left) or 0
