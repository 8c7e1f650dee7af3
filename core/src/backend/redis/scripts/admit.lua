-- include mistyped.lua
-- Stores a fencing token at a key for keep_ms ('' for good) unless a larger one is there. Gives {0, that one} then, or an
-- error; nothing if all is well.
local function refused(key, fence, keep_ms)
  local seen = redis.pcall('GET', key)
  if type(seen) == 'table' then return mistyped(seen, 'NOTAFENCE', key) end
  if seen and not tonumber(seen) then return redis.error_reply('NOTAFENCE string ' .. key) end
  if seen and tonumber(seen) > tonumber(fence) then return {0, seen} end
  local stored
  if keep_ms == '' then
    stored = redis.pcall('SET', key, fence)
  else
    stored = redis.pcall('SET', key, fence, 'PX', keep_ms)
  end
  return stored.err and stored
end


-- How long to keep the token of the value at this key: as long as the value, and at least min_ms. Returns '' if the value has no TTL,
-- and nil if there is no value.
local function guard_ms(key, min_ms)
  local left = redis.pcall('PTTL', key)
  if left == -2 then return nil end
  return type(left) == 'number' and left >= 0 and string.format('%.0f', math.max(left, tonumber(min_ms))) or ''
end
