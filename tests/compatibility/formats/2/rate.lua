-- KEYS rate
-- ARGV n most patience_us limit per_us burst mark: takes as many tokens as there are, from n to most, or none if they are fewer than
-- n; or n that are there in so much time at most, and so are reserved. With a most of 0 it only looks. A negative n gives back; what was
-- reserved only from the end of the line, which patience_us then names, as others keep their times. Replies {1 if they are taken, how
-- many, how many are left, us until n are there, us until all are, 1, the same by this server's clock, in quarters: the end}.
-- include bucket.lua
local n, most, mark = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[7]
local interval = tonumber(ARGV[5]) / tonumber(ARGV[4])
local capacity = tonumber(ARGV[6]) * interval
local used, stale = bucket(KEYS[1], capacity, mark)
if type(used) == 'table' then return used end
local late = n > 0 and missing(used, n, interval, capacity) or 0
local fits, taken = late <= tonumber(ARGV[3]), 0
if n < 0 then
  local ends = tonumber(ARGV[3])
  if ends == 0 or math.abs((now_us() + used) * 4 - ends) <= 2 * interval then taken = n end
elseif fits and most > 0 then
  taken = math.max(n, math.min(most, there(used, interval, capacity)))
end
if taken ~= 0 or stale then
  if taken ~= 0 then used = use(used, taken, interval, late) end
  local failed = keep_bucket(KEYS[1], used, mark)
  if failed then return failed end
end
return {fits and 1 or 0, taken, there(used, interval, capacity), math.ceil(late), math.ceil(used), 1, (now_us() + used) * 4}
