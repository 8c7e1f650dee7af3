-- include fence.lua
-- A limit whose tokens come back evenly: the generic cell rate algorithm. What is stored is when all of them will be there again, in
-- microseconds: by this server's clock, and rounded up, so that never more are given than the limit allows. Earlier versions read it as
-- a number, so what else is known are further digits of that: when it was written, and by which limit (`mark`).

-- For how long the tokens at a key will not all be there; and whether this must be stored anew. Or an error.
local function bucket(key, capacity, mark)
  local stored = redis.pcall('GET', key)
  if not stored then return 0 end
  if type(stored) == 'table' then return mistyped(stored, 'NOTARATE', key) end
  local full, written = tonumber(string.sub(stored, 1, 19)), string.sub(stored, 20, 35)
  if not full then return redis.error_reply('NOTARATE string ' .. key) end
  local now, stale = now_us(), false
  -- A clock that was set back has not moved since then.
  if written > clock_text then now, stale = tonumber(written), true end
  local used = math.max(0, full - now)
  -- Longer it cannot be, but for what is reserved. Another limit's is as good as used up.
  if used > capacity and string.sub(stored, 36) ~= mark then return capacity, true end
  return used, stale
end

-- Stores it; gives an error, if there is one.
local function keep_bucket(key, used, mark)
  local stored
  if used == 0 then
    stored = redis.pcall('DEL', key)
  else
    local known = string.format('%.2f', now_us() + used) .. clock_text .. mark
    stored = redis.pcall('SET', key, known, 'PX', math.ceil(used / 1000))
  end
  return type(stored) == 'table' and stored.err and stored
end

-- For how long n more will not be there. Sums may differ in the last digit: by less than half a microsecond.
local function missing(used, n, interval, capacity) return math.max(0, used + n * interval - capacity - 0.5) end

-- How many are there.
local function there(used, interval, capacity) return math.max(0, math.floor((capacity - used + 0.5) / interval)) end

-- So much is used when n more are taken, `at` so many microseconds from now: in quarters, which a number of this size has exactly.
local function use(used, n, interval, at) return math.max(0, math.ceil((math.max(used, at) + n * interval) * 4) / 4) end

