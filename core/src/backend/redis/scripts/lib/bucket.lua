-- A token bucket, implemented as the generic cell rate algorithm (GCRA). Times are in microseconds. Stored times are absolute, except in
-- the metadata key, where they are relative to the write. All other times are relative to now.
--
-- The state key holds the time at which the bucket is full, the time of the write, and the ID of the limit that created the key. Earlier
-- versions read this key and drop all reservations if the ID is not their own, so neither its format nor its ID may change.
--
-- The metadata key holds `written limit period burst [hidden floor cancelled (limit_id from to)... (period:full_at)...]`. It is valid only
-- while `written` matches the state key.
--   hidden     Debt above this limit's burst, left by another limit. It delays nobody, but applies again under the other limit.
--              It is not included in the state key's time, because earlier versions would read it there as reservations.
--   floor      The time of the last reservation under another limit. No request is served before it.
--   cancelled  How many reservations were cancelled in the middle of the queue. Each leaves a gap (from, to).
--   full_at    The absolute time at which a limit with another period is full. A faster limit of the same name must not refill it earlier.
--
-- Needs lib/clock.lua and lib/mistyped.lua.
local MAX_GAPS, MAX_OTHER_PERIODS = 500, 8

-- The time of the last reservation. It is negative if nobody waits.
local function queue_end(bucket) return math.max(bucket.used - bucket.capacity, bucket.floor > 0 and bucket.floor or -math.huge) end

-- Applies the metadata, which was written `age` ago. Returns the debt. If another limit wrote it, the debt is converted so that the
-- number of used tokens and the times of the reservations stay the same.
local function apply_metadata(bucket, config, extra, age, debt)
  if extra ~= '' then
    local hidden, floor, cancelled, gaps = string.match(extra, '^ (%S+) (%S+) (%d+)(.*)$')
    bucket.hidden, bucket.floor, bucket.cancelled = tonumber(hidden), floor - age, tonumber(cancelled)
    debt = debt + bucket.hidden
    for limit_id, from, to in string.gmatch(gaps, ' (%d+) (%S+) (%S+)') do
      if to - age > -bucket.capacity then bucket.gaps[#bucket.gaps + 1] = {limit_id = limit_id, from = from - age, to = to - age} end
    end
  end
  if config == bucket.config then return debt end
  local limit, period, burst = string.match(config, '(%d+) (%d+) (%d+)')
  local interval = period / limit
  bucket.floor = math.max(-age, extra ~= '' and bucket.floor or -age, debt - bucket.hidden - burst * interval)
  local converted = math.max(0, debt - bucket.floor) / interval * bucket.interval
  bucket.hidden = math.max(0, converted - bucket.capacity)
  return bucket.floor + converted
end

-- Reads when the limits with other periods are full. `config` is that of the last writer, whose limit is full at `full_at`. Returns the
-- time for `period`, if the last writer had another.
local function read_other_periods(bucket, period, config, extra, full_at)
  if extra == '' and config == bucket.config then return end
  local others, last_period = {}, string.match(config, ' (%d+)')
  for other, at in string.gmatch(extra, ' (%d+):(%d+)') do others[other] = tonumber(at) end
  if last_period ~= period then others[last_period] = full_at end
  local own = others[period]
  bucket.others, others[period] = others, nil
  return own
end

-- Returns the other periods that are not full as metadata, and how long until all of them are. Only those that take longest are kept.
local function format_other_periods(bucket)
  if not bucket.others then return '', 0 end
  local periods, text = {}, ''
  for period, at in pairs(bucket.others) do
    if at > now_us() then periods[#periods + 1] = period end
  end
  table.sort(periods, function(a, b) return bucket.others[a] > bucket.others[b] end)
  for i = 1, math.min(#periods, MAX_OTHER_PERIODS) do
    text = text .. ' ' .. periods[i] .. ':' .. format_int(math.ceil(bucket.others[periods[i]]))
  end
  return text, periods[1] and bucket.others[periods[1]] - now_us() or 0
end

-- Returns the bucket, or an error. If its `dirty` field is set, it must be stored even if no token is taken.
local function bucket_load(key, metadata_key, limit, period, limit_id, burst)
  local interval = period / limit
  local bucket = {
    key = key, metadata_key = metadata_key, config = limit .. ' ' .. period .. ' ' .. burst, limit_id = limit_id, creator_id = limit_id,
    burst = tonumber(burst), interval = interval, capacity = burst * interval, used = 0, hidden = 0, floor = 0, cancelled = 0, gaps = {},
  }
  local state = redis.pcall('GET', key)
  if not state then return bucket end
  if type(state) == 'table' then return type_error(state, 'NOTARATE', key) end
  local full_at, written = tonumber(string.sub(state, 1, 19)), string.sub(state, 20, 35)
  if not full_at then return redis.error_reply('NOTARATE string ' .. key) end
  local now = now_us()
  -- If the clock was set back, assume that no time has passed since the write.
  if written > clock_string then now, bucket.dirty = tonumber(written), true end
  local debt, own_full_at = full_at - now, nil
  if #state > 35 then
    bucket.creator_id = string.sub(state, 36)
    local metadata = redis.pcall('GET', metadata_key)
    local timestamp, config, extra = string.match(type(metadata) == 'string' and metadata or '', '^(%d+) (%d+ %d+ %d+)(.*)$')
    if timestamp == written then
      own_full_at = read_other_periods(bucket, period, config, extra, full_at)
      debt = apply_metadata(bucket, config, extra, now - written, debt)
    end
  elseif debt > bucket.capacity then
    -- The first format has no reservations, so the clock was set back or the limit was replaced.
    debt, bucket.dirty = bucket.capacity, true
  end
  debt = math.max(0, debt)
  bucket.hidden, bucket.floor = math.min(bucket.hidden, debt), math.max(0, bucket.floor)
  bucket.used = math.max(debt - bucket.hidden, own_full_at and math.min(own_full_at - now, bucket.capacity) or 0)
  if not bucket.gaps[1] and queue_end(bucket) <= 0 then bucket.cancelled = 0 end
  return bucket
end

-- Whether storing and loading the bucket would change nothing in it.
local function bucket_is_plain(bucket)
  return bucket.hidden == 0 and bucket.floor == 0 and bucket.cancelled == 0 and not (bucket.gaps[1] or bucket.others or bucket.dirty)
end

-- Stores the bucket. Returns an error if that fails.
local function bucket_store(bucket)
  local debt, reply = math.max(bucket.used, bucket.floor)
  local others, others_debt = format_other_periods(bucket)
  local lifetime = math.max(debt + bucket.hidden, others_debt)
  if lifetime == 0 then
    reply = redis.pcall('DEL', bucket.key, bucket.metadata_key)
  else
    local state = string.format('%.2f', now_us() + debt) .. clock_string .. bucket.creator_id
    local ttl_ms = format_int(math.ceil(lifetime / 1000))
    local metadata = clock_string .. ' ' .. bucket.config
    if bucket.hidden > 0 or bucket.floor > 0 or bucket.cancelled > 0 or others ~= '' then
      local parts = {metadata, string.format('%.2f %.2f %.0f', bucket.hidden, bucket.floor, bucket.cancelled)}
      for i = 1, math.min(#bucket.gaps, MAX_GAPS) do
        parts[i + 2] = string.format('%s %.2f %.2f', bucket.gaps[i].limit_id, bucket.gaps[i].from, bucket.gaps[i].to)
      end
      metadata = table.concat(parts, ' ') .. others
    end
    reply = redis.pcall('SET', bucket.key, state, 'PX', ttl_ms)
    if not reply.err then redis.pcall('SET', bucket.metadata_key, metadata, 'PX', ttl_ms) end
  end
  return type(reply) == 'table' and reply.err and reply
end

-- Returns the index of the first gap with room for n tokens, and the position at which they would end in it. After a single cancellation
-- the queue stays in FIFO order. After more, gaps are refilled, because under overload the queue would soon consist only of gaps.
local function find_gap(bucket, n)
  if bucket.cancelled < 2 then return end
  for i, gap in ipairs(bucket.gaps) do
    local position = math.max(gap.from, -bucket.capacity) + n * bucket.interval
    if gap.limit_id == bucket.limit_id and position <= gap.to + 0.5 then return i, position end
  end
end

-- The time until n more tokens are available. Half a microsecond is allowed for floating-point error.
local function bucket_wait(bucket, n)
  local gap, position = find_gap(bucket, n)
  if gap then return math.max(0, position) end
  return math.max(bucket.floor, bucket.used + n * bucket.interval - bucket.capacity - 0.5)
end

-- The number of tokens that are available now.
local function bucket_available(bucket)
  local room = bucket.floor > 0 and 0 or bucket.capacity - bucket.used
  local gap = bucket.gaps[find_gap(bucket, 1) or 0]
  if gap then room = math.max(room, math.min(gap.to, 0) - math.max(gap.from, -bucket.capacity)) end
  return math.min(bucket.burst, math.max(0, math.floor((room + 0.5) / bucket.interval)))
end

-- Rounds up to a quarter of a microsecond, which a stored time can represent exactly.
local function round_up(time) return math.max(0, math.ceil(time * 4) / 4) end

-- Takes n tokens for use at the time `at`. Returns their position in the queue.
local function bucket_take(bucket, n, at)
  local i, position = find_gap(bucket, n)
  if not i then
    bucket.used = round_up(math.max(bucket.used, at) + n * bucket.interval)
    return queue_end(bucket)
  end
  bucket.gaps[i].from = position
  if position + bucket.interval > bucket.gaps[i].to + 0.5 then table.remove(bucket.gaps, i) end
  return position
end

-- Inserts a gap in order of time, and merges it with adjacent gaps.
local function add_gap(bucket, gap)
  local gaps, i = bucket.gaps, #bucket.gaps + 1
  while i > 1 and gaps[i - 1].to > gap.to do i = i - 1 end
  table.insert(gaps, i, gap)
  for j = math.min(i + 1, #gaps), math.max(i, 2), -1 do
    local left, right = gaps[j - 1], gaps[j]
    if left.limit_id == right.limit_id and right.from <= left.to + 0.5 + bucket.interval / 1000 then
      left.from, left.to = math.min(left.from, right.from), right.to
      table.remove(gaps, j)
    end
  end
end

-- Refunds n tokens: those reserved at `position`, or without a position, tokens that were taken. Gaps at the end shorten the queue.
local function bucket_refund(bucket, n, position)
  if not position then
    bucket.used = round_up(bucket.used - n * bucket.interval)
  -- A position far beyond the end of the queue dates from before a reset.
  elseif position <= queue_end(bucket) + bucket.capacity + bucket.interval then
    if position < queue_end(bucket) - bucket.interval / 2 then bucket.cancelled = bucket.cancelled + 1 end
    add_gap(bucket, {limit_id = bucket.limit_id, from = position - n * bucket.interval, to = position})
  end
  local gap = bucket.gaps[#bucket.gaps]
  while gap and gap.limit_id == bucket.limit_id and gap.to >= queue_end(bucket) - bucket.interval / 2 do
    bucket.used, bucket.gaps[#bucket.gaps] = round_up(bucket.used - (gap.to - gap.from)), nil
    gap = bucket.gaps[#bucket.gaps]
  end
end

