-- KEYS holders fence label queue  ARGV token window_ms prefix rest_ms
-- Ends our hold, or our waiting, and lets in those that have room now. Replies 1 if we held, or 0. It is never left resting.
-- include shared/holders.lua
if expire() then return 0 end
local held = leave(ARGV[1])
if held or redis.pcall('ZREM', KEYS[4], ARGV[1]) == 1 then
  local head = admit(ARGV[3], ARGV[2])
  if head then tell_first(ARGV[3], free_in(), head) end
end
return held and 1 or 0
