-- KEYS holders fence label queue
-- Reads only. Replies {permits that are taken, then for each holder: client, ms left, label or nil}. The tokens stay here.
-- include shared/holders.lua
local now = now_us() / 1000
local all = redis.pcall('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
if all.err then return mistyped(all, 'NOTALOCK', KEYS[1]) end
local reply = {0}
for i = 1, #all, 2 do
  local left = math.ceil(tonumber(all[i + 1]) - now)
  if left > 0 then reply[1] = reply[1] + 1 end
  if left > 0 and not string.find(all[i], '+', 74, true) then
    reply[#reply + 1] = string.sub(all[i], 1, 32)
    reply[#reply + 1] = left
    -- A user with only the permissions for locks sees no labels.
    local label = redis.pcall('HGET', KEYS[3], all[i])
    reply[#reply + 1] = type(label) == 'string' and label
  end
end
return reply
