-- KEYS (state notes)...
-- ARGV n most patience_us, then for each limit: limit per_us burst mark each
-- As rate.lua, but takes from all these limits or from none, and from each `each` times as many. A burst of 0 marks a strict limit.
-- The sixth number of the reply is the limit that has the fewest left. The place is 0 if there are several limits. The eighth number is
-- the time for which the tokens are taken. To return tokens of a strict limit, pass that time as a negative patience_us.
-- include bucket.lua
-- include window.lua
local BUCKET = {missing = missing, there = there, use = use, give_back = give_back, keep = keep_bucket, full = function(b) return b.used end}
local WINDOW = {
  missing = window_missing, there = window_there, use = window_use, give_back = window_give_back, keep = keep_window, full = window_full,
}

local n, writes, patience = tonumber(ARGV[1]), ARGV[2] ~= '0', tonumber(ARGV[3])
local limits, late, crowded = {}, 0, false
for i = 1, #KEYS / 2 do
  local key, notes_key = KEYS[2 * i - 1], KEYS[2 * i]
  local limit, per, burst, mark, each = unpack(ARGV, 5 * i - 1, 5 * i + 3)
  local strict = burst == '0'
  local one = strict and window(key, notes_key, limit, per, mark) or bucket(key, notes_key, limit, per, burst, mark)
  if one.err then return one end
  one.kind, one.each = strict and WINDOW or BUCKET, tonumber(each)
  if n * one.each > 0 then late = math.max(late, one.kind.missing(one, n * one.each)) end
  crowded = crowded or (strict and #one.groups >= MAX_GROUPS)
  limits[i] = one
end
local fits = n < 0 or late <= (crowded and 0 or patience)
local taken = (n < 0 or fits and writes) and n or 0
local left, all, fewest, place = math.huge, 0, 1, 0
for i, one in ipairs(limits) do
  local kind, count = one.kind, taken * one.each
  if count < 0 then
    kind.give_back(one, -count, patience > 0 and patience / 4 - now_us(), patience < 0 and -patience - now_us())
  elseif count > 0 then
    place = (now_us() + kind.use(one, count, late)) * 4
  end
  if count ~= 0 or (one.stale and writes) then
    local failed = kind.keep(one)
    if failed then return failed end
  end
  all = math.max(all, kind.full(one))
  local own = one.each > 0 and math.floor(kind.there(one) / one.each)
  if own and own < left then left, fewest = own, i end
end
return {fits and 1 or 0, taken, left, math.ceil(late), math.ceil(all), fewest, #limits == 1 and place or 0, now_us() + math.floor(late)}
