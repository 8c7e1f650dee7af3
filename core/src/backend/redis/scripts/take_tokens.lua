-- Takes tokens from one limit: as many as are available, between n and max_n. Otherwise reserves n tokens if they will be available within
-- max_wait_us. With max_n = 0 it only reads. A burst of 0 means a strict limit (lib/window.lua). A negative n refunds tokens to a bucket:
-- max_wait_us is then the position of their reservation, or 0 if they were taken. A position is a time on the server's clock, in quarters
-- of a microsecond.
-- Replies {1 if allowed, tokens taken, tokens remaining, us until n are available, us until the limit is full, 1, position}. For a strict
-- limit, an eighth number is the time for which the tokens are taken.
--
-- It takes a list of calls (../list.rs). Each has two keys, and its own n, max_n and max_wait_us.
local count = math.floor(#KEYS / 2)
local limit, period_us, burst, limit_id = unpack(ARGV, 3 * count + 1, 3 * count + 4)
local is_strict = burst == '0'
local replies, size, done = {}, 0, 0

-- Fast path, before the includes as in acquire.lua: each call takes exactly n tokens that are available, from a bucket that is new or
-- that only this limit has used. It must have the same effect as bucket_take() and bucket_store(), and ends at the first other call.
if not is_strict then
  local time = redis.call('TIME')
  local now, now_string = time[1] * 1000000 + time[2], time[1] .. string.sub('00000' .. time[2], -6)
  local interval, max_tokens, config = period_us / limit, burst + 0, ' ' .. limit .. ' ' .. period_us .. ' ' .. burst
  local capacity, new_metadata = max_tokens * interval, now_string .. config
  while done < count and ARGV[done + 1] == ARGV[count + done + 1] do
    local state_key, metadata_key = KEYS[2 * done + 1], KEYS[2 * done + 2]
    local state, used, creator_id = redis.pcall('GET', state_key), 0, limit_id
    if state then
      local full_at = type(state) == 'string' and #state > 35 and tonumber(string.sub(state, 1, 19))
      local written = full_at and string.sub(state, 20, 35)
      if not written or written > now_string or redis.pcall('GET', metadata_key) ~= written .. config then break end
      used, creator_id = full_at > now and full_at - now or 0, string.sub(state, 36)
    end
    local last, at = done, size
    while last < count and KEYS[2 * last + 1] == state_key and ARGV[last + 1] == ARGV[count + last + 1] do
      local n = ARGV[last + 1] + 0
      if n <= 0 or used + n * interval - capacity - 0.5 > 0 then break end
      used = math.ceil((used + n * interval) * 4) / 4
      if count > 1 then replies[at + 1], at = -8, at + 1 end
      replies[at + 1], replies[at + 2] = 1, n
      replies[at + 3] = math.min(max_tokens, math.max(0, math.floor((capacity - used + 0.5) / interval)))
      replies[at + 4], replies[at + 5], replies[at + 6], replies[at + 7] = 0, math.ceil(used), 1, (now + (used - capacity)) * 4
      last, at = last + 1, at + 7
    end
    if last == done then break end
    -- Integers are formatted several times as fast as other numbers, but a 32-bit server's end at 2^31.
    local full_at, ttl_ms = now + used, math.ceil(used / 1000)
    local low = full_at % 100000000
    local new_state = string.format('%d%08d.%02d%s%s', (full_at - low) / 100000000, low, low % 1 * 100, now_string, creator_id)
    ttl_ms = string.format(ttl_ms < 2147483648 and '%d' or '%.0f', ttl_ms)
    if redis.pcall('SET', state_key, new_state, 'PX', ttl_ms).err then
      for i = at, size + 1, -1 do replies[i] = nil end
      break
    end
    redis.pcall('SET', metadata_key, new_metadata, 'PX', ttl_ms)
    done, size = last, at
  end
  if done == count then return replies end
end

-- include lib/clock.lua
-- include lib/mistyped.lua

-- Defining a function costs server time, so only this limit's algorithm is defined.
local load, wait, available, take, refund, store, is_plain, full_in
if is_strict then
-- include lib/window.lua
  load, wait, available, take, store = window_load, window_wait, window_available, window_take, window_store
  is_plain, full_in = window_is_plain, window_full_in
else
-- include lib/bucket.lua
  load, wait, available, take, store = bucket_load, bucket_wait, bucket_available, bucket_take, bucket_store
  is_plain, refund = bucket_is_plain, bucket_refund
end

-- Runs the call `first`, and the following takes of the same limit for as long as storing and loading it would change nothing. Appends
-- their replies as in lib/list.lua, and returns the last of them. If it returns an error instead, none of them has had an effect.
local function run_calls(first)
  local state_key = KEYS[2 * first - 1]
  local state = load(state_key, KEYS[2 * first], limit, period_us, limit_id, burst)
  if state.err then return state end
  local i, must_store = first - 1, false
  repeat
    i = i + 1
    local n, max_n, max_wait_us = ARGV[i] + 0, ARGV[count + i] + 0, ARGV[2 * count + i] + 0
    local wait_us = n > 0 and wait(state, n) or 0
    local allowed, taken, position = wait_us <= (state.is_full and 0 or max_wait_us), 0, 0
    if n < 0 then
      taken = n
      refund(state, -n, max_wait_us > 0 and max_wait_us / 4 - now_us())
    elseif allowed and max_n > 0 then
      taken = (max_n == n or wait_us > 0 or is_strict) and n or math.max(n, math.min(max_n, available(state)))
      if taken > 0 or not is_strict then position = (now_us() + take(state, taken, wait_us)) * 4 end
    end
    must_store = must_store or taken ~= 0 or (state.dirty and max_n > 0)
    if count > 1 then replies[size + 1], size = is_strict and -9 or -8, size + 1 end
    replies[size + 1], replies[size + 2], replies[size + 3] = allowed and 1 or 0, taken, available(state)
    replies[size + 4], replies[size + 5] = math.ceil(wait_us), math.ceil(is_strict and full_in(state) or state.used)
    replies[size + 6], replies[size + 7], size = 1, position, size + 7
    if is_strict then replies[size + 1], size = now_us() + math.floor(wait_us), size + 1 end
  until KEYS[2 * i + 1] ~= state_key or i == count or n <= 0 or ARGV[i + 1] + 0 <= 0 or not is_plain(state)
  return must_store and store(state) or i
end

if done == 0 then done = run_calls(1) end
if type(done) ~= 'number' then return done end
while done < count do
  local size_before = size
  local is_ok, result = pcall(run_calls, done + 1)
  if is_ok and type(result) == 'number' then
    done = result
  else
    for i = size, size_before + 1, -1 do replies[i] = nil end
    replies[size_before + 1], size, done = LIST_CALL_FAILED, size_before + 1, done + 1
  end
end
return replies
