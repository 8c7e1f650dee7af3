-- Like ../adopt.lua, for a shared lock. A writer that downgrades to a reader admits waiting readers.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local old_token, fence, new_token, ttl_ms, label, window_ms, prefix, quorum_us = unpack(ARGV)
-- include lib/shared_lock.lua
local err = remove_expired(prefix)
if err then return err end
if not is_holder(old_token) and not is_holder(new_token) then return {has_room(new_token) and 0 or -1} end
local stored_fence = redis.call('GET', fence_key)
if mode_of(old_token) == 'w' and stored_fence ~= fence then return {2, tonumber(stored_fence or '0')} end
remove_holder(old_token)
add_holder(new_token, tonumber(ttl_ms), label)
admit_waiters(prefix, window_ms)
return {1}
