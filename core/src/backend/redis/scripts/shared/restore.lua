-- Like ../restore.lua, for a shared lock. Holders are restored in any order, so the metadata records the fence after the last restore.
-- While the stored fence equals that one, nothing has been granted since. queue_key is not passed.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
local token, ttl_ms, fence_string, label, restarted = unpack(ARGV)
local fence = tonumber(fence_string)
ttl_ms, restarted = tonumber(ttl_ms), restarted == '1'
-- include lib/shared_lock.lua
local function recorded_fence(field) return tonumber(redis.pcall('HGET', metadata_key, field)) or 0 end
remove_expired()
local stored_fence, mode = tonumber(redis.call('GET', fence_key) or '0'), mode_of(token)
if not stored_fence then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
local no_grant_since = stored_fence <= fence or (mode ~= 'w' and stored_fence == recorded_fence('restored'))
if mode == 'r' or mode == 'w' then
  if not no_grant_since then return 0 end
  -- A reader has the fence of the writer before it, so only a smaller fence proves to a writer that the holders are older.
  local holders_are_older = restarted and stored_fence > 0 and (stored_fence < fence or (stored_fence == fence and mode == 'r'))
  local conflicts = redis.call('ZCARD', lock_key) > 0 and not is_holder(token) and not (mode == 'r' and held_by_readers())
  if conflicts and not holders_are_older then return 0 end
  if conflicts then redis.call('DEL', lock_key) end
elseif recorded_fence('broken') > fence or not (has_room(token) or (restarted and no_grant_since)) then
  -- A full semaphore is no obstacle after a restart without a later grant: its holders come from a snapshot, and will expire.
  return 0
end
if stored_fence < fence then redis.call('SET', fence_key, fence_string, 'PX', fence_ttl(fence, now_us(), ttl_ms)) end
if no_grant_since and mode ~= 'w' then set_metadata('restored', format_int(math.max(stored_fence, fence)), ttl_ms) end
add_holder(token, ttl_ms, label)
return 1
