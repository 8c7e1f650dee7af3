-- A strict limit: a log of when tokens come back, in groups. They come back at most a 64th of the period late, so there are few groups.
-- Times are in microseconds, and count from now unless they are stored.
--
-- The state key holds `written mark last (back count)...`, where `last` is the time of the last reservation. As in bucket.lua, its
-- format and its mark never change.
--
-- The notes key holds `written per span span_until cancelled`. It counts only while `written` matches.
--   per         The period of the limit that wrote last.
--   span        The period by which the groups are stored: the longest one in use, so that every limit sees all tokens of its window.
--   span_until  When the last token comes back that a limit with that period took.
--   cancelled   How many reservations were cancelled in the middle of the line.

-- Further reservations are refused, because the log would take long to read.
local MAX_GROUPS = 1000

-- Reads the groups by this limit's period. Those that only a longer period still counts go to `past`.
local function read_groups(w, list, now, last, per, span)
  local slot = math.ceil((w.per + w.offset) / 64)
  for back, count in string.gmatch(list, ' (%d+) (%d+)') do
    back, count = back - now, tonumber(count)
    local counts = back > 0
    -- A longer period rounds more coarsely, but no token was used after the last one.
    if per > w.per then back = math.min(back, last + span) end
    local own = back - span + w.per
    if own > 0 then
      w.groups[#w.groups + 1], w.used = {back = own, count = count}, w.used + count
    elseif counts and own + w.offset > 0 then
      local before = w.past[#w.past]
      if before and math.ceil((now + before.back + w.offset) / slot) == math.ceil((now + own + w.offset) / slot) then
        before.back, before.count = own, before.count + count
      else
        w.past[#w.past + 1] = {back = own, count = count}
      end
    end
  end
end

-- Reads a log, or returns an error. `stale` says that it has to be stored even if nothing is taken.
local function window(key, notes_key, limit, per, mark)
  local w = {
    key = key, notes_key = notes_key, mark = mark, limit = tonumber(limit), per = tonumber(per), slot = math.ceil(per / 64),
    groups = {}, past = {}, used = 0, last = 0, offset = 0, span_until = 0, cancelled = 0,
  }
  local stored = redis.pcall('GET', key)
  if not stored then return w end
  if type(stored) == 'table' then return mistyped(stored, 'NOTARATE', key) end
  local written, key_mark, last, list = string.match(stored, '^(%d+) (%d+) (%d+)( .*)$')
  if not written then return redis.error_reply('NOTARATE string ' .. key) end
  -- A clock that was set back has not moved since then.
  local now = math.max(now_us(), tonumber(written))
  w.stale, w.mark, w.last = now > now_us(), key_mark, math.max(0, last - now)
  local notes = redis.pcall('GET', notes_key)
  local stamp, by, span, span_until, cancelled = string.match(type(notes) == 'string' and notes or '', '^(%d+) (%d+) (%d+) (%d+) (%d+)$')
  if stamp == written then
    by, span = tonumber(by), tonumber(span)
    w.span_until = span_until - now
    if span > w.per and w.span_until > 0 then w.offset = span - w.per end
    if w.last > 0 and by == w.per and w.offset == 0 then w.cancelled = tonumber(cancelled) end
  else
    -- An earlier version wrote last. Its latest group comes back one of its periods after `last`, which shows a longer period.
    local latest = tonumber(string.match(list, ' (%d+) %d+$') or last)
    by, span = w.per, w.per
    if latest - last > w.per + w.slot then by, w.offset, w.span_until = latest - last, latest - last - w.per, latest - now end
  end
  read_groups(w, list, now, last - now, by, span)
  return w
end

-- How long until all tokens are back.
local function window_full(w) return w.groups[1] and w.groups[#w.groups].back or 0 end

-- Stores a log. Returns an error, if there is one.
local function keep_window(w)
  local now, latest, stored = now_us(), w.groups[#w.groups] or w.past[#w.past]
  if latest then
    local state, ttl = {text(now), w.mark, text(now + w.last)}, text(math.ceil((latest.back + w.offset) / 1000))
    for _, groups in ipairs({w.past, w.groups}) do
      for _, group in ipairs(groups) do
        state[#state + 1] = text(now + group.back + w.offset)
        state[#state + 1] = text(group.count)
      end
    end
    local span_until = now + (w.offset > 0 and w.span_until or latest.back)
    local notes = string.format('%.0f %.0f %.0f %.0f %.0f', now, w.per, w.per + w.offset, span_until, w.cancelled)
    stored = redis.pcall('SET', w.key, table.concat(state, ' '), 'PX', ttl)
    if not stored.err then redis.pcall('SET', w.notes_key, notes, 'PX', ttl) end
  else
    stored = redis.pcall('DEL', w.key, w.notes_key)
  end
  return type(stored) == 'table' and stored.err and stored
end

-- The earliest time at which n tokens fit between the reservations: from then on, for one period, at most limit - n others count.
local function first_opening(w, n)
  local groups, length = w.groups, math.ceil(w.per / w.slot) * w.slot
  local at, load, next = 0, n, 1
  for _, group in ipairs(groups) do
    -- A group that was taken without waiting began up to a slot earlier than it seems.
    while groups[next] and groups[next].back - length < math.max(group.back, w.slot + 1) do
      if load <= w.limit and groups[next].back - length >= math.max(at + w.per, w.slot + 1) then return at end
      load, next = load + groups[next].count, next + 1
    end
    if load > w.limit then at = group.back end
    load = load - group.count
  end
  return at
end

-- How long until n more tokens are available. Gaps are refilled by the same rule as in bucket.lua.
local function window_missing(w, n)
  if w.cancelled >= 2 then return first_opening(w, n) end
  local free, wait = w.limit - w.used, w.last
  for _, group in ipairs(w.groups) do
    if free >= n then break end
    free, wait = free + group.count, math.max(w.last, group.back)
  end
  return wait
end

-- How many tokens are available now. While others wait, it reports one at most.
local function window_there(w)
  if w.last > 0 then return window_missing(w, 1) == 0 and 1 or 0 end
  return math.max(0, w.limit - w.used)
end

-- Takes n tokens for use `at` that time. Returns their place: when they come back.
local function window_use(w, n, at)
  local groups, i = w.groups, #w.groups
  local back = math.ceil((now_us() + at + w.per) / w.slot) * w.slot - now_us()
  while i > 0 and groups[i].back > back do i = i - 1 end
  if i > 0 and groups[i].back == back then
    groups[i].count = groups[i].count + n
  else
    table.insert(groups, i + 1, {back = back, count = n})
  end
  w.used, w.last = w.used + n, math.max(w.last, at)
  return back
end

-- Returns n tokens: those reserved at `place`, or without a place some that were taken. Of these it removes the ones that come back
-- first, so that the log never counts too few. That holds only while the caller's tokens, taken at `taken_at` or later, are in the log.
local function window_give_back(w, n, place, taken_at)
  if taken_at and taken_at + w.per <= 0 then return end
  local kept = {}
  for _, group in ipairs(w.groups) do
    if group.back == place or (not place and group.back < w.per + w.slot) then
      local count = math.min(n, group.count)
      n, group.count, w.used = n - count, group.count - count, w.used - count
    end
    if group.count > 0 then kept[#kept + 1] = group end
  end
  w.groups = kept
  w.last = math.min(w.last, math.max(0, window_full(w) - w.per))
  if place and place < window_full(w) then w.cancelled = w.cancelled + 1 end
end

