-- KEYS holders fence  ARGV token fence
-- As check.lua of a lock, where several can hold.
-- include shared/holders.lua
if not holds(ARGV[1]) then return 0 end
return (mode(ARGV[1]) ~= 'w' or redis.call('GET', KEYS[2]) == ARGV[2]) and 1 or 0
