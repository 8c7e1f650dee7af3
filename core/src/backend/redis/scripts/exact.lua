-- KEYS those of the wrapped script, then shared_fence twin shared_queue  ARGV those of the wrapped script
-- Runs a lock script for a lock with exact_keys. The same name without the option, its twin, is another lock, so this one has side keys of
-- its own. Earlier versions use the twin's fence and queue for both. To take turns with them, it shares those while the twin is not held.
local script = 'WRAPPED_FILE'
local shared_queue = table.remove(KEYS)
local twin = table.remove(KEYS)
local shared_fence = table.remove(KEYS)
local function wrapped()
-- WRAPPED_TEXT
end

local alone = redis.call('EXISTS', twin) == 0
local queue = script == 'waiters.lua' and 1 or 4
local reads_only = script == 'waiters.lua' or script == 'inspect.lua'
if KEYS[queue] and KEYS[queue] ~= shared_queue and alone then
  local left = redis.call('PTTL', KEYS[queue])
  if left == -2 then
    KEYS[queue] = shared_queue
  elseif not reads_only and redis.call('EXISTS', shared_queue) == 1 then
    -- A waiter of an earlier version would starve behind our own queue, so the two become one again.
    local waiting = redis.call('ZRANGE', KEYS[queue], 0, -1, 'WITHSCORES')
    redis.call('DEL', KEYS[queue])
    for i = 1, #waiting, 2 do redis.call('ZADD', shared_queue, waiting[i + 1], waiting[i]) end
    if redis.call('PTTL', shared_queue) < left then redis.call('PEXPIRE', shared_queue, string.format('%.0f', left)) end
    KEYS[queue] = shared_queue
  end
end
if script == 'waiters.lua' or script == 'requeue.lua' then return wrapped() end

-- The fence at this key as a number and as a string; nothing if the key holds something else.
local function fence_at(key)
  local stored = redis.pcall('GET', key) or '0'
  if type(stored) == 'string' then return tonumber(stored), stored end
end

-- Stores a fence at `to` if the one at `from` is larger.
local function copy_fence(from, to)
  local fence, written = fence_at(from)
  local before = fence_at(to)
  if not fence or not before or fence <= before then return end
  local left = redis.call('PTTL', from)
  redis.pcall('SET', to, written, 'PX', string.format('%.0f', left > 0 and left or 86400000))
end

if script == 'inspect.lua' then
  local of_this_version = string.sub(tostring(redis.pcall('GET', KEYS[1])), 34, 41) == 'e8ac7e8a'
  if alone and not of_this_version and (fence_at(shared_fence) or 0) >= (fence_at(KEYS[2]) or 0) then KEYS[2] = shared_fence end
  return wrapped()
end

-- An earlier version may have made the last grant. Its fence is taken over, but never under a holder that relies on ours.
local owner, imports = redis.pcall('GET', KEYS[1])
if script == 'adopt.lua' then
  imports = owner == ARGV[1] and select(2, fence_at(shared_fence)) == ARGV[2]
else
  imports = not owner or script == 'outdate.lua' or (alone and owner == ARGV[1] and script ~= 'raise.lua' and script ~= 'claim.lua')
end
if imports then copy_fence(shared_fence, KEYS[2]) end
local reply = wrapped()
if alone then copy_fence(KEYS[2], shared_fence) end
return reply
