-- Wraps a lock script for a lock with exact_keys. The same name without that option is a different lock, called its twin here, so this
-- lock has its own fence and queue keys. Earlier versions use the twin's fence and queue for both locks. To stay compatible with them,
-- this wrapper shares those two keys while the twin is not held.
--
-- Takes the keys and arguments of the wrapped script, followed by three keys of the twin. script.rs fills in the two placeholders.
local twin_fence_key, twin_lock_key, twin_queue_key = unpack(KEYS, #KEYS - 2)
local lock_key, fence_key, label_key, queue_key, handoff_key, delay_key = unpack(KEYS, 1, #KEYS - 3)
-- Used only for the scripts that take these arguments.
local token, adopted_fence = unpack(ARGV)
local script = 'WRAPPED_FILE'
if script == 'waiters.lua' then lock_key, queue_key = nil, lock_key end

local function wrapped(KEYS)
-- WRAPPED_TEXT
end

local twin_is_free = redis.call('EXISTS', twin_lock_key) == 0
local read_only = script == 'waiters.lua' or script == 'inspect.lua'
-- The fourth key of a claim is no queue.
if script ~= 'claim.lua' and queue_key and queue_key ~= twin_queue_key and twin_is_free then
  local pttl = redis.call('PTTL', queue_key)
  if pttl == -2 then
    queue_key = twin_queue_key
  elseif not read_only and redis.call('EXISTS', twin_queue_key) == 1 then
    -- A waiter of an earlier version would starve behind this lock's own queue, so the two queues are merged.
    local waiters = redis.call('ZRANGE', queue_key, 0, -1, 'WITHSCORES')
    redis.call('DEL', queue_key)
    for i = 1, #waiters, 2 do redis.call('ZADD', twin_queue_key, waiters[i + 1], waiters[i]) end
    if redis.call('PTTL', twin_queue_key) < pttl then redis.call('PEXPIRE', twin_queue_key, string.format('%.0f', pttl)) end
    queue_key = twin_queue_key
  end
end
if script == 'waiters.lua' then return wrapped({queue_key}) end
if script == 'requeue.lua' then return wrapped({lock_key, fence_key, label_key, queue_key}) end

-- Returns the fence at `key` as a number and as a string, or nothing if the key has another type.
local function get_fence(key)
  local stored = redis.pcall('GET', key) or '0'
  if type(stored) == 'string' then return tonumber(stored), stored end
end

-- Copies the fence at `from` to `to`, if it is the larger one.
local function copy_fence(from, to)
  local fence, fence_string = get_fence(from)
  local previous = get_fence(to)
  if not fence or not previous or fence <= previous then return end
  local pttl = redis.call('PTTL', from)
  redis.pcall('SET', to, fence_string, 'PX', string.format('%.0f', pttl > 0 and pttl or FENCE_RETENTION_MS))
end

if script == 'inspect.lua' then
  local held_by_this_version = string.sub(tostring(redis.pcall('GET', lock_key)), MARKER_START, MARKER_END) == EXACT_KEYS_MARKER
  if twin_is_free and not held_by_this_version and (get_fence(twin_fence_key) or 0) >= (get_fence(fence_key) or 0) then
    fence_key = twin_fence_key
  end
  return wrapped({lock_key, fence_key, label_key, queue_key})
end

-- An earlier version may have made the last grant. Its fence is imported, but never while a holder relies on this lock's own fence.
local owner, should_import = redis.pcall('GET', lock_key)
if script == 'adopt.lua' then
  should_import = owner == token and select(2, get_fence(twin_fence_key)) == adopted_fence
else
  should_import = not owner or script == 'next_fence.lua'
    or (twin_is_free and owner == token and script ~= 'raise_fence.lua' and script ~= 'claim.lua')
end
if should_import then copy_fence(twin_fence_key, fence_key) end
local reply = wrapped({lock_key, fence_key, label_key, queue_key, handoff_key, delay_key})
if twin_is_free then copy_fence(fence_key, twin_fence_key) end
return reply
