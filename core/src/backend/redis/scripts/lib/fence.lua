-- Fencing tokens. A fence is a time in microseconds, so it keeps growing even if its key is lost.
-- include lib/clock.lua
-- include lib/mistyped.lua

-- The TTL of a fence key is refreshed when it would outlive the lock by less than this (12 h).
local FENCE_MARGIN_MS = 43200000

-- The TTL of a fence key in ms: retention_ms (default 24 h) after the lock's expiry or the fence's own time, whichever is later. Only a
-- client that acquires for itself passes retention_ms. In a handoff, the releaser cannot know the waiter's keep_fence.
local function fence_ttl(fence, now, ttl_ms, retention_ms)
  if not retention_ms and fence == now and tonumber(ttl_ms) <= SHORT_TTL_MS then return SHORT_LOCK_FENCE_TTL_MS end
  return format_int(math.max(tonumber(ttl_ms), (fence - now) / 1000) + (retention_ms or FENCE_RETENTION_MS))
end

-- Whether to reject a fence from other servers: it is over an hour ahead, or too large for a double. One server's broken clock must not
-- spread to the others.
local function is_too_high(fence, now) return fence > now + MAX_FENCE_LEAD_US or fence >= FIRST_INEXACT_FENCE end

-- Stores and returns a fence above all earlier ones, or returns an error table. It starts from the client's proposal, or from the clock
-- if the two differ by more than 500 ms. Callers write the fence before the lock, so that a failed script leaves no lock behind.
--
-- Needs the local quorum_us: the time by most clocks of a quorum, or nil. It replaces the clock of a server that is ahead, because the
-- other servers could not continue above such a fence once they have forgotten it.
local function next_fence(key, proposal_us, ttl_ms, retention_ms)
  local stored = redis.pcall('GET', key)
  if type(stored) == 'table' then return type_error(stored, 'NOTAFENCE', key) end
  local now = now_us()
  local time = quorum_us and now > quorum_us + FENCE_TOLERANCE_US and tonumber(quorum_us) or now
  local fence = tonumber(proposal_us)
  if math.abs(fence - time) > FENCE_TOLERANCE_US then fence = time end
  if stored then
    local previous = tonumber(stored)
    if not previous then return redis.error_reply('NOTAFENCE string ' .. key) end
    if previous >= fence then fence = previous + 1 end
  end
  if fence > MAX_FENCE then return redis.error_reply('FENCEEXHAUSTED ' .. key) end
  local reply = redis.pcall('SET', key, format_int(fence), 'PX', fence_ttl(fence, now, ttl_ms, retention_ms))
  if reply.err then return reply end
  return fence
end

