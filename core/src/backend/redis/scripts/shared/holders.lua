-- Read-only. Replies {permits in use, then for each holder: client ID, ms left, label or nil}. Tokens never leave the server.
local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS)
-- include lib/shared_lock.lua
local now_ms = now_us() / 1000
local members = redis.pcall('ZRANGE', lock_key, 0, -1, 'WITHSCORES')
if members.err then return type_error(members, 'NOTALOCK', lock_key) end
local reply = {0}
for i = 1, #members, 2 do
  local member, left_ms = members[i], math.ceil(tonumber(members[i + 1]) - now_ms)
  if left_ms > 0 then reply[1] = reply[1] + 1 end
  if left_ms > 0 and not string.find(member, '+', MODE_START, true) then
    reply[#reply + 1] = string.sub(member, 1, CLIENT_ID_LEN)
    reply[#reply + 1] = left_ms
    -- A user with only the permissions for locks sees no labels.
    local label = redis.pcall('HGET', metadata_key, member)
    reply[#reply + 1] = type(label) == 'string' and label
  end
end
return reply
