-- KEYS lock fence label  ARGV old_token fence token ttl_ms label window_ms prefix
-- Takes over a lock that its holder gives away: `token` takes the place of `old_token`. Never shortens it. Replies {1},
-- {2, fence} (the old token's, but the fence differs: not counted), {0} (free) or {-1} (others hold it).
-- include fence.lua
local owner = redis.pcall('GET', KEYS[1])
if type(owner) == 'table' then return mistyped(owner, 'NOTALOCK', KEYS[1]) end
if not owner then return {0} end
if owner ~= ARGV[1] and owner ~= ARGV[3] then return {-1} end
local fence = redis.call('GET', KEYS[2])
if fence ~= ARGV[2] then return {2, tonumber(fence or '0')} end
local left = math.max(redis.call('PTTL', KEYS[1]), tonumber(ARGV[4]))
redis.call('PEXPIRE', KEYS[2], keep_ms(fence, now_us(), left))
redis.call('SET', KEYS[1], ARGV[3], 'PX', text(left))
if ARGV[5] ~= '' then redis.pcall('SET', KEYS[3], ARGV[5], 'PX', ARGV[4]) end
return {1}
