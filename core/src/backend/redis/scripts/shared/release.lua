-- KEYS holders fence label queue  ARGV token window_ms prefix rest_ms
-- Ends our hold, or our waiting, and lets in those that have room now. With rest_ms our hold runs out after that time
-- instead. Replies 1 if we held, or 0.
-- include shared/holders.lua
if expire() then return 0 end
local rest_ms = tonumber(ARGV[4]) or 0
local rests = rest_ms > 0 and holds(ARGV[1])
local held = leave(ARGV[1])
if rests then hold(ARGV[1], rest_ms) end
if held or redis.pcall('ZREM', KEYS[4], ARGV[1]) == 1 then
  local head = admit(ARGV[3], ARGV[2])
  if head then tell_first(ARGV[3], free_in(), head) end
end
return held and 1 or 0
