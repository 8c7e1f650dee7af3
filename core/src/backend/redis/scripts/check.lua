-- Read-only. Replies 1 if the token holds the lock and no larger fence has been issued, or 0.
local lock_key, fence_key = unpack(KEYS)
local token, fence = unpack(ARGV)
if redis.call('GET', lock_key) == token and redis.call('GET', fence_key) == fence then return 1 end
return 0
