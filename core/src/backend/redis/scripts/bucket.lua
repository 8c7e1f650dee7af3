-- include fence.lua
-- A token bucket, as the generic cell rate algorithm. Times are in microseconds, and count from now unless they are stored.
--
-- The state key holds the time at which the bucket is full, the time of writing, and the mark of the limit that created the key.
-- Earlier versions read this key, and drop all reservations when the mark is not their own, so its format and its mark never change.
--
-- The notes key holds `written limit per burst [hidden floor cancelled (mark from to)...]`. It counts only while `written` matches.
--   hidden     Debt above this limit's burst, which another limit left. It delays nobody, but the other limit gets it back.
--              It comes on top of the state key's time, because earlier versions would read it there as reservations.
--   floor      The last reservation under another limit. Nobody is served before it.
--   cancelled  How many reservations were cancelled in the middle of the line. Each leaves a gap (from, to).
local MAX_GAPS = 500

-- The time of the last reservation. It is negative if nobody waits.
local function line_end(b) return math.max(b.used - b.capacity, b.floor > 0 and b.floor or -math.huge) end

-- Applies the notes, which were written `age` ago. Returns the debt, converted if another limit wrote it: tokens stay tokens, and
-- reservations keep their times.
local function read_notes(b, rule, rest, age, debt)
  if rest ~= '' then
    local hidden, floor, cancelled, gaps = string.match(rest, '^ (%S+) (%S+) (%d+)(.*)$')
    b.hidden, b.floor, b.cancelled = tonumber(hidden), floor - age, tonumber(cancelled)
    debt = debt + b.hidden
    for mark, from, to in string.gmatch(gaps, ' (%d+) (%S+) (%S+)') do
      if to - age > -b.capacity then b.gaps[#b.gaps + 1] = {mark = mark, from = from - age, to = to - age} end
    end
  end
  if rule == b.rule then return debt end
  local limit, per, burst = string.match(rule, '(%d+) (%d+) (%d+)')
  local interval = per / limit
  b.floor = math.max(-age, rest ~= '' and b.floor or -age, debt - b.hidden - burst * interval)
  local owed = math.max(0, debt - b.floor) / interval * b.interval
  b.hidden = math.max(0, owed - b.capacity)
  return b.floor + owed
end

-- Reads a bucket, or returns an error. `stale` says that it has to be stored even if nothing is taken.
local function bucket(key, notes_key, limit, per, burst, mark)
  local interval = per / limit
  local b = {
    key = key, notes_key = notes_key, rule = limit .. ' ' .. per .. ' ' .. burst, mark = mark, key_mark = mark, burst = tonumber(burst),
    interval = interval, capacity = burst * interval, used = 0, hidden = 0, floor = 0, cancelled = 0, gaps = {},
  }
  local stored = redis.pcall('GET', key)
  if not stored then return b end
  if type(stored) == 'table' then return mistyped(stored, 'NOTARATE', key) end
  local full, written = tonumber(string.sub(stored, 1, 19)), string.sub(stored, 20, 35)
  if not full then return redis.error_reply('NOTARATE string ' .. key) end
  local now = now_us()
  -- A clock that was set back has not moved since then.
  if written > clock_text then now, b.stale = tonumber(written), true end
  local debt = full - now
  if #stored > 35 then
    b.key_mark = string.sub(stored, 36)
    local notes = redis.pcall('GET', notes_key)
    local stamp, rule, rest = string.match(type(notes) == 'string' and notes or '', '^(%d+) (%d+ %d+ %d+)(.*)$')
    if stamp == written then debt = read_notes(b, rule, rest, now - written, debt) end
  elseif debt > b.capacity then
    -- The first format has no reservations, so the clock was set back or the limit was replaced.
    debt, b.stale = b.capacity, true
  end
  debt = math.max(0, debt)
  b.hidden, b.floor = math.min(b.hidden, debt), math.max(0, b.floor)
  b.used = debt - b.hidden
  if not b.gaps[1] and line_end(b) <= 0 then b.cancelled = 0 end
  return b
end

-- Stores a bucket. Returns an error, if there is one.
local function keep_bucket(b)
  local debt, stored = math.max(b.used, b.floor)
  if debt + b.hidden == 0 then
    stored = redis.pcall('DEL', b.key, b.notes_key)
  else
    local state, ttl = string.format('%.2f', now_us() + debt) .. clock_text .. b.key_mark, text(math.ceil((debt + b.hidden) / 1000))
    local notes = {clock_text, b.rule}
    if b.hidden > 0 or b.floor > 0 or b.cancelled > 0 then
      notes[3] = string.format('%.2f %.2f %.0f', b.hidden, b.floor, b.cancelled)
      for i = 1, math.min(#b.gaps, MAX_GAPS) do
        notes[i + 3] = string.format('%s %.2f %.2f', b.gaps[i].mark, b.gaps[i].from, b.gaps[i].to)
      end
    end
    stored = redis.pcall('SET', b.key, state, 'PX', ttl)
    if not stored.err then redis.pcall('SET', b.notes_key, table.concat(notes, ' '), 'PX', ttl) end
  end
  return type(stored) == 'table' and stored.err and stored
end

-- The first gap with room for n tokens, and where they would end in it. After a single cancellation the line keeps its order. After
-- more the gaps are refilled, or the line would consist of nothing else under overload.
local function find_gap(b, n)
  if b.cancelled < 2 then return end
  for i, gap in ipairs(b.gaps) do
    local place = math.max(gap.from, -b.capacity) + n * b.interval
    if gap.mark == b.mark and place <= gap.to + 0.5 then return i, place end
  end
end

-- How long until n more tokens are available. Sums may differ in the last digit: by less than half a microsecond.
local function missing(b, n)
  local gap, place = find_gap(b, n)
  if gap then return math.max(0, place) end
  return math.max(b.floor, b.used + n * b.interval - b.capacity - 0.5)
end

-- How many tokens are available now.
local function there(b)
  local room = b.floor > 0 and 0 or b.capacity - b.used
  local gap = b.gaps[find_gap(b, 1) or 0]
  if gap then room = math.max(room, math.min(gap.to, 0) - math.max(gap.from, -b.capacity)) end
  return math.min(b.burst, math.max(0, math.floor((room + 0.5) / b.interval)))
end

-- Rounds up to a quarter, which a stored time has exactly.
local function quarters(time) return math.max(0, math.ceil(time * 4) / 4) end

-- Takes n tokens for use `at` that time. Returns their place in the line.
local function use(b, n, at)
  local i, place = find_gap(b, n)
  if not i then
    b.used = quarters(math.max(b.used, at) + n * b.interval)
    return line_end(b)
  end
  b.gaps[i].from = place
  if place + b.interval > b.gaps[i].to + 0.5 then table.remove(b.gaps, i) end
  return place
end

-- Adds a gap in order of time, and joins it with its neighbours.
local function add_gap(b, gap)
  local gaps, i = b.gaps, #b.gaps + 1
  while i > 1 and gaps[i - 1].to > gap.to do i = i - 1 end
  table.insert(gaps, i, gap)
  for right = math.min(i + 1, #gaps), math.max(i, 2), -1 do
    local one, next = gaps[right - 1], gaps[right]
    if one.mark == next.mark and next.from <= one.to + 0.5 + b.interval / 1000 then
      one.from, one.to = math.min(one.from, next.from), next.to
      table.remove(gaps, right)
    end
  end
end

-- Returns n tokens: those reserved at `place`, or without a place some that were taken. Gaps at the end shorten the line.
local function give_back(b, n, place)
  if not place then
    b.used = quarters(b.used - n * b.interval)
  -- A place far behind the end is from before a reset.
  elseif place <= line_end(b) + b.capacity + b.interval then
    if place < line_end(b) - b.interval / 2 then b.cancelled = b.cancelled + 1 end
    add_gap(b, {mark = b.mark, from = place - n * b.interval, to = place})
  end
  local gap = b.gaps[#b.gaps]
  while gap and gap.mark == b.mark and gap.to >= line_end(b) - b.interval / 2 do
    b.used, b.gaps[#b.gaps] = quarters(b.used - (gap.to - gap.from)), nil
    gap = b.gaps[#b.gaps]
  end
end

