-- A strict rate limit, implemented as a sliding-window log of when used tokens expire and become available again.
-- Expiry times are rounded up to a 64th of the period, so the log consists of few groups. Times are in microseconds. Stored times are
-- absolute, and all others are relative to now.
--
-- The state key holds `written limit_id last (expiry count)...`, where `last` is the time of the last reservation. As in lib/bucket.lua,
-- neither its format nor its ID may change.
--
-- The metadata key holds `written period span span_until cancelled`. It is valid only while `written` matches the state key.
--   period      The period of the limit that wrote last.
--   span        The period that the stored expiry times assume. It is the longest in use, so that every limit sees its whole window.
--   span_until  When the last token expires that a limit with that longest period took.
--   cancelled   How many reservations were cancelled in the middle of the queue.
--
-- Needs lib/clock.lua and lib/mistyped.lua.

-- With this many groups, further reservations are refused, because the log would be slow to read.
local MAX_GROUPS = 1000

-- Parses the groups and converts them to this limit's period. Groups that only a longer period still counts go to `past`.
local function parse_groups(window, list, now, last, writer_period, span)
  local slot = math.ceil((window.period + window.offset) / 64)
  for stored_expiry, count in string.gmatch(list, ' (%d+) (%d+)') do
    stored_expiry, count = stored_expiry - now, tonumber(count)
    local is_live = stored_expiry > 0
    -- A longer period rounds more coarsely, but no token was used after the last reservation.
    if writer_period > window.period then stored_expiry = math.min(stored_expiry, last + span) end
    local expiry = stored_expiry - span + window.period
    if expiry > 0 then
      window.groups[#window.groups + 1], window.used = {expiry = expiry, count = count}, window.used + count
    elseif is_live and expiry + window.offset > 0 then
      local previous = window.past[#window.past]
      if previous and math.ceil((now + previous.expiry + window.offset) / slot) == math.ceil((now + expiry + window.offset) / slot) then
        previous.expiry, previous.count = expiry, previous.count + count
      else
        window.past[#window.past + 1] = {expiry = expiry, count = count}
      end
    end
  end
end

-- Most calls change only the latest group, and parsing and formatting the others would take most of their time. So this only counts
-- those, and keeps them as text in `older`. The groups start at `from`. Returns the text of the latest, and the number of the older ones.
local function keep_older_as_text(window, state, from, now)
  while true do
    local _, to, expiry = string.find(state, '^ (%d+) %d+', from)
    if not to then return '', 0 end
    if expiry - now > 0 then break end
    from = to + 1
  end
  local latest = string.match(state, ' %d+ %d+$', -40) or ''
  local older, used, size = string.sub(state, from, -#latest - 1), 0, 0
  -- `%b` skips from one space to the next, several times as fast as `%d+` would.
  for count in string.gmatch(older, '%b  (%d+)') do used, size = used + count, size + 1 end
  window.older, window.used = older, used
  return latest, size
end

-- Parses the older groups until they have n tokens, or all of them. Returns them, followed by the rest if all were parsed.
local function first_groups(window, n)
  local groups, now = {}, now_us()
  for expiry, count in string.gmatch(window.older, ' (%d+) (%d+)') do
    groups[#groups + 1], n = {expiry = expiry - now, count = tonumber(count)}, n - count
    if n <= 0 then return groups end
  end
  for _, group in ipairs(window.groups) do groups[#groups + 1] = group end
  window.groups, window.older = groups, ''
  return groups
end

-- Returns the log, or an error. If its `dirty` field is set, it must be stored even if no token is taken.
local function window_load(key, metadata_key, limit, period, limit_id)
  local window = {
    key = key, metadata_key = metadata_key, limit_id = limit_id, limit = tonumber(limit), period = tonumber(period),
    slot = math.ceil(period / 64), older = '', groups = {}, past = {},
    used = 0, last = 0, offset = 0, span_until = 0, cancelled = 0,
  }
  local state = redis.pcall('GET', key)
  if not state then return window end
  if type(state) == 'table' then return type_error(state, 'NOTARATE', key) end
  local _, list_start, written, creator_id, last = string.find(state, '^(%d+) (%d+) (%d+) ')
  if not written then return redis.error_reply('NOTARATE string ' .. key) end
  -- If the clock was set back, assume that no time has passed since the write.
  local now = math.max(now_us(), tonumber(written))
  window.dirty, window.limit_id, window.last = now > now_us(), creator_id, math.max(0, last - now)
  local metadata = redis.pcall('GET', metadata_key)
  local timestamp, writer_period, span, span_until, cancelled =
    string.match(type(metadata) == 'string' and metadata or '', '^(%d+) (%d+) (%d+) (%d+) (%d+)$')
  if timestamp == written then
    writer_period, span = tonumber(writer_period), tonumber(span)
    window.span_until = span_until - now
    if span > window.period and window.span_until > 0 then window.offset = span - window.period end
    if window.last > 0 and writer_period == window.period and window.offset == 0 then window.cancelled = tonumber(cancelled) end
  else
    -- Without metadata the writer's period is unknown, so each token counts until its stored expiry.
    writer_period, span = window.period, window.period
  end
  local needs_conversion = window.dirty or span ~= window.period or writer_period > window.period
  local list, older_size = nil, 0
  if not needs_conversion then list, older_size = keep_older_as_text(window, state, list_start, now) end
  parse_groups(window, list or string.sub(state, list_start), now, last - now, writer_period, span)
  window.is_full = older_size + #window.groups >= MAX_GROUPS
  return window
end

-- The time until all tokens are available again.
local function window_full_in(window) return window.groups[1] and window.groups[#window.groups].expiry or 0 end

-- Whether storing and loading the log would change nothing in it.
local function window_is_plain(window)
  return window.last == 0 and window.offset == 0 and window.cancelled == 0 and not (window.past[1] or window.dirty or window.is_full)
end

-- Stores the log. Returns an error if that fails.
local function window_store(window)
  local now, latest, reply = now_us(), window.groups[#window.groups] or window.past[#window.past]
  if latest then
    local words = {''}
    local ttl_ms = format_int(math.ceil((latest.expiry + window.offset) / 1000))
    for _, groups in ipairs({window.past, window.groups}) do
      for _, group in ipairs(groups) do
        words[#words + 1] = format_int(now + group.expiry + window.offset)
        words[#words + 1] = format_int(group.count)
      end
    end
    local span_until = now + (window.offset > 0 and window.span_until or latest.expiry)
    local metadata =
      string.format('%s %.0f %.0f %.0f %.0f', clock_string, window.period, window.period + window.offset, span_until, window.cancelled)
    local state = clock_string .. ' ' .. window.limit_id .. ' ' .. format_int(now + window.last) .. window.older .. table.concat(words, ' ')
    reply = redis.pcall('SET', window.key, state, 'PX', ttl_ms)
    if not reply.err then redis.pcall('SET', window.metadata_key, metadata, 'PX', ttl_ms) end
  else
    reply = redis.pcall('DEL', window.key, window.metadata_key)
  end
  return type(reply) == 'table' and reply.err and reply
end

-- The earliest time at which n tokens fit between the reservations: for one period from then, at most limit - n other tokens are in use.
local function first_opening(window, n)
  local groups, length = first_groups(window, math.huge), math.ceil(window.period / window.slot) * window.slot
  local at, in_use, i = 0, n, 1
  for _, group in ipairs(groups) do
    -- Because of rounding, a group that was taken without waiting may have started up to a slot earlier than it appears to.
    while groups[i] and groups[i].expiry - length < math.max(group.expiry, window.slot + 1) do
      if in_use <= window.limit and groups[i].expiry - length >= math.max(at + window.period, window.slot + 1) then return at end
      in_use, i = in_use + groups[i].count, i + 1
    end
    if in_use > window.limit then at = group.expiry end
    in_use = in_use - group.count
  end
  return at
end

-- The time until n more tokens are available. Gaps are refilled by the same rule as in lib/bucket.lua.
local function window_wait(window, n)
  if window.cancelled >= 2 then return first_opening(window, n) end
  local free, wait = window.limit - window.used, window.last
  if free >= n then return wait end
  for _, group in ipairs(first_groups(window, n - free)) do
    if free >= n then break end
    free, wait = free + group.count, math.max(window.last, group.expiry)
  end
  return wait
end

-- The number of tokens that are available now. While there are reservations, it reports at most one.
local function window_available(window)
  if window.last > 0 then return window_wait(window, 1) == 0 and 1 or 0 end
  return math.max(0, window.limit - window.used)
end

-- When tokens expire that are used at the time `at`.
local function window_expiry(window, at) return math.ceil((now_us() + at + window.period) / window.slot) * window.slot - now_us() end

-- Takes n tokens for use at the time `at`. Returns their position, which is their expiry time.
local function window_take(window, n, at)
  local groups, expiry = window.groups, window_expiry(window, at)
  if expiry < window_full_in(window) then groups = first_groups(window, math.huge) end
  local i = #groups
  while i > 0 and groups[i].expiry > expiry do i = i - 1 end
  if i > 0 and groups[i].expiry == expiry then
    groups[i].count = groups[i].count + n
  else
    table.insert(groups, i + 1, {expiry = expiry, count = n})
  end
  window.used, window.last = window.used + n, math.max(window.last, at)
  return expiry
end

-- Refunds n tokens: those reserved at `position`, or without a position, tokens that were taken at `taken_at` or later. Of those it removes
-- the ones that expire first, so that the log never undercounts. That is safe only while the caller's tokens are still in the log.
-- Older tokens stay: they are about to expire anyway, so removing them instead would gain almost nothing.
local function window_refund(window, n, position, taken_at)
  if taken_at and taken_at + window.period <= 0 then return end
  local remaining, earliest = {}, taken_at and taken_at + window.period or 0
  for _, group in ipairs(first_groups(window, math.huge)) do
    if group.expiry == position or (not position and group.expiry >= earliest and group.expiry < window.period + window.slot) then
      local count = math.min(n, group.count)
      n, group.count, window.used = n - count, group.count - count, window.used - count
    end
    if group.count > 0 then remaining[#remaining + 1] = group end
  end
  window.groups = remaining
  window.last = math.min(window.last, math.max(0, window_full_in(window) - window.period))
  if position and position < window_full_in(window) then window.cancelled = window.cancelled + 1 end
end

