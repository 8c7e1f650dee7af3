-- KEYS state notes
-- ARGV n most patience_us limit per_us burst mark
-- Takes as many tokens as are available, from n to `most`, or reserves n that will be available within patience_us. With most = 0 it
-- only reads. A negative n returns tokens: patience_us is then the place of their reservation, or 0 if they were taken.
-- Replies {1 if they fit, how many were taken, how many are left, us until n are available, us until all are, 1, their place}. A place
-- is a time of this server's clock, in quarters of a microsecond.
-- include bucket.lua
local n, most, patience = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local b = bucket(KEYS[1], KEYS[2], ARGV[4], ARGV[5], ARGV[6], ARGV[7])
if b.err then return b end
local late = n > 0 and missing(b, n) or 0
local fits, taken, place = late <= patience, 0, 0
if n < 0 then
  taken = n
  give_back(b, -n, patience > 0 and patience / 4 - now_us())
elseif fits and most > 0 then
  taken = (most == n or late > 0) and n or math.max(n, math.min(most, there(b)))
  place = (now_us() + use(b, taken, late)) * 4
end
if taken ~= 0 or (b.stale and most > 0) then
  local failed = keep_bucket(b)
  if failed then return failed end
end
return {fits and 1 or 0, taken, there(b), math.ceil(late), math.ceil(b.used), 1, place}
