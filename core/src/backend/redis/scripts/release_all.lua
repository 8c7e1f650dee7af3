-- Runs release.lua for several locks. Replies {1}, followed by the index from 0 of each lock that its token did not hold.
-- Each lock has the five keys of release.lua, and a token among the arguments after `prefix`.
local lock_count = #KEYS / 5
local window_ms, prefix = unpack(ARGV, 1, 2)

-- Fast path: the tokens hold all locks, and nobody waits.
local queue_keys, held_keys = {}, {}
for i = 1, lock_count do
  local lock_key, _, label_key, queue_key, handoff_key = unpack(KEYS, 5 * i - 4, 5 * i)
  if redis.pcall('GET', lock_key) ~= ARGV[2 + i] then break end
  queue_keys[i], held_keys[3 * i - 2], held_keys[3 * i - 1], held_keys[3 * i] = queue_key, lock_key, label_key, handoff_key
end
if #queue_keys == lock_count and redis.pcall('EXISTS', unpack(queue_keys)) == 0 then
  redis.call('DEL', unpack(held_keys))
  return {1}
end

local function release(KEYS, ARGV) -- luacheck: no unused args
-- include release.lua
end
local reply = {1}
for i = 1, lock_count do
  if release({unpack(KEYS, 5 * i - 4, 5 * i)}, {ARGV[2 + i], window_ms, prefix}) ~= 1 then reply[#reply + 1] = i - 1 end
end
return reply
