-- Deletes each key and creates it again with the same content and expiry. While the server has a child process, only a new key counts as
-- recently used. `token` is that of the lock's holder, if the first key is a lock. Replies 1.
local keys, token = KEYS, unpack(ARGV)

-- Returns a function that adds pairs to the key, in batches that `unpack` can pass.
local function adding(command, key, items)
  return function()
    for first = 1, #items, 2000 do redis.call(command, key, unpack(items, first, math.min(first + 1999, #items))) end
  end
end

-- Returns a function that writes the key's content, or nothing if the key is to stay as it is.
local function writer(key)
  local kind = redis.call('TYPE', key).ok
  if kind == 'string' then
    local value = redis.call('GET', key)
    return function() redis.call('SET', key, value, 'KEEPTTL') end
  elseif kind == 'zset' then
    local items = redis.call('ZRANGE', key, '0', '-1', 'WITHSCORES')
    for i = 1, #items, 2 do items[i], items[i + 1] = items[i + 1], items[i] end
    return adding('ZADD', key, items)
  elseif kind == 'hash' then
    -- A hash has only labels and hints, so this permission is optional.
    local items = redis.pcall('HGETALL', key)
    if not items.err then return adding('HSET', key, items) end
  end
end

-- Every holder of a shared lock asks, and each copy costs as much as there are holders. So about eight of them make one.
local lock_key = unpack(keys)
if token and redis.call('TYPE', lock_key).ok == 'zset' then
  local rank = redis.call('ZRANK', lock_key, token)
  if not rank or rank % math.ceil(redis.call('ZCARD', lock_key) / 8) ~= 0 then return 1 end
end

for _, key in ipairs(keys) do
  local ttl_ms = redis.call('PTTL', key)
  local write = (ttl_ms == -1 or ttl_ms > 1000) and writer(key)
  if write then
    local function write_with_expiry()
      write()
      if ttl_ms > 0 then redis.call('PEXPIRE', key, string.format('%.0f', ttl_ms)) end
    end
    -- A failure after the DEL would lose the key. So the same commands run once before it, where they change nothing.
    write_with_expiry()
    redis.call('DEL', key)
    write_with_expiry()
  end
end
return 1
