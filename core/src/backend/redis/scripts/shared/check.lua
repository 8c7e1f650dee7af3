-- Like ../check.lua, for a shared lock. Only the first two keys are passed.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, fence = unpack(ARGV)
-- include lib/shared_lock.lua
if not is_holder(token) then return 0 end
return (mode_of(token) ~= 'w' or redis.call('GET', fence_key) == fence) and 1 or 0
