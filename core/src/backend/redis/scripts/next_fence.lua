-- The first step of a forced release, before force_release.lua. Issues a new fence, which makes the holder's fence stale.
-- Replies {fence, the largest fence that this server would accept from other servers}.
local lock_key, fence_key, label_key, former_fence_key = unpack(KEYS)
local proposal_us, quorum_us = unpack(ARGV)
-- include lib/fence.lua
local owner = redis.pcall('GET', lock_key)
if type(owner) == 'table' then return type_error(owner, 'NOTALOCK', lock_key) end
-- Delete first: a server that is out of memory lets a script write only after that.
redis.call('DEL', label_key)
-- With exact_keys, formats 1 and 2 stored the fence under another key.
local former_fence = former_fence_key and redis.call('EXISTS', fence_key) == 0 and redis.pcall('GET', former_fence_key)
if former_fence and tonumber(former_fence) then redis.call('SET', fence_key, former_fence, 'PX', FENCE_RETENTION_MS) end
local fence = next_fence(fence_key, proposal_us, math.max(redis.call('PTTL', lock_key), 0))
if type(fence) == 'table' then return fence end
return {fence, math.min(now_us() + MAX_FENCE_LEAD_US, MAX_FENCE)}
