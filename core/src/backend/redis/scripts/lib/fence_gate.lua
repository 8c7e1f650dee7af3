-- Helpers for fenced writes. The largest fencing token seen so far is stored in a key beside the value.
-- include lib/mistyped.lua

-- Stores `fence` for ttl_ms ('' means no expiry), unless the key has a larger fence. Returns nothing on success. Otherwise returns the
-- script's reply: {0, the larger fence}, or an error.
local function record_fence(key, fence, ttl_ms)
  local stored = redis.pcall('GET', key)
  if type(stored) == 'table' then return type_error(stored, 'NOTAFENCE', key) end
  if stored and not tonumber(stored) then return redis.error_reply('NOTAFENCE string ' .. key) end
  if stored and tonumber(stored) > tonumber(fence) then return {0, stored} end
  local reply
  if ttl_ms == '' then
    reply = redis.pcall('SET', key, fence)
  else
    reply = redis.pcall('SET', key, fence, 'PX', ttl_ms)
  end
  return reply.err and reply
end

-- How long to keep the fence of the value at `key`: as long as the value, and at least min_ms. Returns '' if the value has no TTL, and
-- nil if there is no value.
local function fence_ttl_for(key, min_ms)
  local pttl = redis.pcall('PTTL', key)
  if pttl == -2 then return nil end
  return type(pttl) == 'number' and pttl >= 0 and string.format('%.0f', math.max(pttl, tonumber(min_ms))) or ''
end

