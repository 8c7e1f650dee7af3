-- The server's clock.
local clock, clock_string
-- The server's time. It is read once per script run.
local function now_us()
  if not clock then
    local time = redis.call('TIME')
    clock, clock_string = time[1] * 1000000 + time[2], time[1] .. string.sub('00000' .. time[2], -6)
  end
  return clock
end

-- Formats an integer. Formatting is slow, so the current time reuses the string that TIME returned.
local function format_int(n)
  if type(n) == 'string' then return n end
  return n == clock and clock_string or string.format('%.0f', n)
end
