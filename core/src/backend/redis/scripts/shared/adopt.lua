-- KEYS holders fence label queue  ARGV old_token fence token ttl_ms label window_ms prefix
-- As adopt.lua of a lock, where several can hold. A writer that becomes a reader lets others in.
-- include shared/holders.lua
local wrong = expire()
if wrong then return wrong end
local old, token = ARGV[1], ARGV[3]
if not holds(old) and not holds(token) then return {room(token) and 0 or -1} end
local fence = redis.call('GET', KEYS[2])
if mode(old) == 'w' and fence ~= ARGV[2] then return {2, tonumber(fence or '0')} end
leave(old)
hold(token, tonumber(ARGV[4]), ARGV[5])
admit(ARGV[7], ARGV[6])
return {1}
