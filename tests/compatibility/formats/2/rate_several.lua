-- KEYS rate...
-- ARGV n look patience_us, then for each key: limit per_us burst mark each
-- As rate.lua, of all these limits or of none, and of each `each` times as many. With look = 0 it only looks. A burst of 0: the limit is
-- strict. What is given back (a negative n) was reserved for patience_us from now on, or (0) taken before. The reply ends with the
-- number of the limit that has the fewest left.
-- include bucket.lua
local now = now_us()

local function evenly(key, limit, per, burst, mark)
  local interval = per / limit
  local capacity = burst * interval
  local used, stale = bucket(key, capacity, mark)
  if type(used) == 'table' then return used end
  return {
    stale = stale,
    late = function(n) return missing(used, n, interval, capacity) end,
    left = function() return there(used, interval, capacity) end,
    full = function() return used end,
    take = function(n, at) used = use(used, n, interval, n > 0 and at or 0) end,
    store = function() return keep_bucket(key, used, mark) end,
  }
end

-- In no time of this length more than so many. What is stored is when it was written, by which limit, for when the last were taken, and
-- when how many come back: a 64th of the time later at most, so that there are few such groups.
local function strictly(key, limit, per, mark)
  local stored = redis.pcall('GET', key)
  if type(stored) == 'table' then return mistyped(stored, 'NOTARATE', key) end
  local groups, used, last, stale, slot = {}, 0, 0, false, math.ceil(per / 64)
  if stored then
    local written, by, start, rest = string.match(stored, '^(%d+) (%d+) (%d+)( .*)$')
    if not written then return redis.error_reply('NOTARATE string ' .. key) end
    local passed = math.max(now, tonumber(written))
    stale = now < passed or by ~= mark
    if by == mark then last = math.max(0, start - passed) end
    for back, count in string.gmatch(rest, ' (%d+) (%d+)') do
      back, count = back - passed, tonumber(count)
      if by ~= mark then back = math.min(back, per) end
      if back > 0 then
        groups[#groups + 1] = {back, count}
        used = used + count
      end
    end
  end
  return {
    stale = stale,
    late = function(n)
      local free, wait = limit - used, last
      for _, group in ipairs(groups) do
        if free >= n then break end
        free, wait = free + group[2], math.max(last, group[1])
      end
      return wait
    end,
    left = function() return last > 0 and 0 or math.max(0, limit - used) end,
    full = function() return groups[1] and groups[#groups][1] or 0 end,
    -- More are not reserved: to read them would take long.
    crowded = #groups >= 1000,
    take = function(n, at)
      used = math.max(0, used + n)
      if n > 0 then
        local back = math.ceil((now + at + per) / slot) * slot - now
        local before = groups[#groups]
        if before and before[1] >= back then before[2] = before[2] + n else groups[#groups + 1] = {back, n} end
        last = at
      end
      -- What was reserved comes back when it would have. Of what was taken those count on that come back later: so never too few do.
      while n < 0 and groups[1] do
        local place = 1
        for i, group in ipairs(at > 0 and groups or {}) do
          if math.abs(group[1] - at - per) < math.abs(groups[place][1] - at - per) then place = i end
        end
        local group = groups[place]
        n, group[2] = n + group[2], group[2] + n
        if group[2] <= 0 then table.remove(groups, place) end
      end
      if not groups[1] then last = 0 else last = math.min(last, math.max(0, groups[#groups][1] - per)) end
    end,
    store = function()
      local stored
      if groups[1] then
        local known = {text(now), mark, text(now + last)}
        for _, group in ipairs(groups) do
          known[#known + 1] = text(now + group[1])
          known[#known + 1] = group[2]
        end
        stored = redis.pcall('SET', key, table.concat(known, ' '), 'PX', math.ceil(groups[#groups][1] / 1000))
      else
        stored = redis.pcall('DEL', key)
      end
      return type(stored) == 'table' and stored.err and stored
    end,
  }
end

local n, patience = tonumber(ARGV[1]), tonumber(ARGV[3])
local limits, late = {}, 0
for i, key in ipairs(KEYS) do
  local limit, per, burst, mark, each = unpack(ARGV, 5 * i - 1, 5 * i + 3)
  limit, per, burst = tonumber(limit), tonumber(per), tonumber(burst)
  local one = burst == 0 and strictly(key, limit, per, mark) or evenly(key, limit, per, burst, mark)
  if one.err then return one end
  one.each = tonumber(each)
  if n * one.each > 0 then late = math.max(late, one.late(n * one.each)) end
  if one.crowded and late > 0 then patience = 0 end
  limits[i] = one
end
local fits = late <= patience
local taken = (n < 0 or fits and ARGV[2] ~= '0') and n or 0
local left, all, fewest = math.huge, 0, 1
for i, one in ipairs(limits) do
  if taken ~= 0 then one.take(taken * one.each, n < 0 and patience or late) end
  if taken ~= 0 or one.stale then
    local failed = one.store()
    if failed then return failed end
  end
  all = math.max(all, one.full())
  if one.each > 0 and math.floor(one.left() / one.each) < left then
    left, fewest = math.floor(one.left() / one.each), i
  end
end
return {fits and 1 or 0, taken, left, math.ceil(late), math.ceil(all), fewest}
