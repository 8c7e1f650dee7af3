-- Acquires several locks with one fence, if all are free and have no waiters. Replies {1, fence}, or {0, index from 0 of a busy lock, its
-- PTTL}. A PTTL of -2 means that the lock is free but has waiters.
-- Each lock has four keys (lock, fence, label, queue), and a token among the arguments after `label`.
local lock_count = #KEYS / 4
local ttl_ms, label = unpack(ARGV, 1, 2)
local fence_retention_ms = ARGV[3 + lock_count]
-- Only a single server runs this script.
local quorum_us = nil
-- include lib/fence.lua

-- Fast path: one command shows that no lock has a holder, a label or a waiter.
local keys = {}
for i = 1, lock_count do keys[3 * i - 2], keys[3 * i - 1], keys[3 * i] = KEYS[4 * i - 3], KEYS[4 * i - 1], KEYS[4 * i] end
local are_unused = redis.pcall('EXISTS', unpack(keys)) == 0
for i = 1, are_unused and 0 or lock_count do
  local lock_key, queue_key, token = KEYS[4 * i - 3], KEYS[4 * i], ARGV[2 + i]
  local owner = redis.pcall('GET', lock_key)
  if type(owner) == 'table' then return type_error(owner, 'NOTALOCK', lock_key) end
  -- The token already holds the lock if this request was resent on a new connection.
  if owner ~= token and (owner or redis.call('EXISTS', queue_key) == 1) then return {0, i - 1, redis.call('PTTL', lock_key)} end
end

-- All locks get the clock as their fence. If one needs a higher fence, all are written again.
local fence, must_rewrite = now_us(), false
local fence_string, fence_ttl_ms = format_int(fence), fence_ttl(fence, fence, ttl_ms, fence_retention_ms)
for i = 1, lock_count do
  local fence_key = KEYS[4 * i - 2]
  if not must_rewrite then
-- include lib/swap_fence.lua
    must_rewrite = not is_stored
  end
  if must_rewrite then
    local issued = next_fence(fence_key, fence, ttl_ms)
    if type(issued) == 'table' then return issued end
    fence = math.max(fence, issued)
  end
end
if must_rewrite then fence_string, fence_ttl_ms = format_int(fence), fence_ttl(fence, now_us(), ttl_ms, fence_retention_ms) end
for i = 1, lock_count do
  local lock_key, fence_key, label_key, token = KEYS[4 * i - 3], KEYS[4 * i - 2], KEYS[4 * i - 1], ARGV[2 + i]
  if must_rewrite then redis.call('SET', fence_key, fence_string, 'PX', fence_ttl_ms) end
  if label ~= '' then
    redis.pcall('SET', label_key, label, 'PX', ttl_ms)
  elseif not are_unused then
    redis.call('DEL', label_key)
  end
  redis.call('SET', lock_key, token, 'PX', ttl_ms)
end
return {1, fence}
