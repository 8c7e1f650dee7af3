-- Removes the token from the holders or from the queue, and admits the waiters that now have room. With a delay_ms above 0, the holder
-- expires after that time instead. Replies 1 if the token was a holder, or 0.
--
-- It takes a list of calls with four keys each. ../lib/shared_release_one.lua names all arguments.
local count = math.floor(#KEYS / 4)
local window_ms, prefix, delay_ms = unpack(ARGV, count + 1, count + 3)
local replies, simple_lock = count > 1 and {}, nil

for i = 1, count do
  local lock_key, fence_key, metadata_key, queue_key = unpack(KEYS, 4 * i - 3, 4 * i)
  local token = ARGV[i]

  -- Fast path, before the includes as in ../acquire.lua: the token is one member, nobody waits, and no holder has a label or has expired.
  -- That stays so for the following calls for this lock.
  local is_one_member = (delay_ms or '0') == '0' and not string.find(token, '.', MODE_START, true)
  if is_one_member and lock_key ~= simple_lock and redis.pcall('EXISTS', metadata_key, queue_key) == 0 then
    local time = redis.call('TIME')
    local expired = redis.pcall('ZRANGEBYSCORE', lock_key, '-inf', time[1] .. string.sub('00000' .. time[2], -6, -4), 'LIMIT', '0', '1')
    if not next(expired) then simple_lock = lock_key end
  end
  local removed = is_one_member and lock_key == simple_lock and redis.pcall('ZREM', lock_key, token)

  if type(removed) == 'number' then
    if count == 1 then return removed end
    replies[i] = removed
  else
    local function release(KEYS, ARGV)
-- include lib/shared_release_one.lua
    end
    if count == 1 then return release(KEYS, ARGV) end
-- include lib/list.lua
    local args = {token, window_ms, prefix, delay_ms, ARGV[count + 3 + i]}
    local err = run_call(replies, release, {lock_key, fence_key, metadata_key, queue_key}, args)
    if err then return err end
  end
end
return replies
