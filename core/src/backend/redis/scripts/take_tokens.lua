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
local replies, size = {}, 0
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

local last = run_calls(1)
if type(last) ~= 'number' then return last end
while last < count do
  local size_before = size
  local is_ok, result = pcall(run_calls, last + 1)
  if is_ok and type(result) == 'number' then
    last = result
  else
    for i = size, size_before + 1, -1 do replies[i] = nil end
    replies[size_before + 1], size, last = LIST_CALL_FAILED, size_before + 1, last + 1
  end
end
return replies
