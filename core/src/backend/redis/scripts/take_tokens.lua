-- Takes tokens from one token bucket: as many as are available, between n and max_n. Otherwise reserves n tokens if they will be available
-- within max_wait_us. With max_n = 0 it only reads. A negative n refunds tokens: max_wait_us is then the position of their reservation,
-- or 0 if they were taken. A position is a time on the server's clock, in quarters of a microsecond.
-- Replies {1 if allowed, tokens taken, tokens remaining, us until n are available, us until the bucket is full, 1, position}.
local state_key, metadata_key = unpack(KEYS)
local n, max_n, max_wait_us, limit, period_us, burst, limit_id = unpack(ARGV)
n, max_n, max_wait_us = tonumber(n), tonumber(max_n), tonumber(max_wait_us)
-- include lib/clock.lua
-- include lib/mistyped.lua
-- include lib/bucket.lua
local bucket = bucket_load(state_key, metadata_key, limit, period_us, limit_id, burst)
if bucket.err then return bucket end
local wait_us = n > 0 and bucket_wait(bucket, n) or 0
local allowed, taken, position = wait_us <= max_wait_us, 0, 0
if n < 0 then
  taken = n
  bucket_refund(bucket, -n, max_wait_us > 0 and max_wait_us / 4 - now_us())
elseif allowed and max_n > 0 then
  taken = (max_n == n or wait_us > 0) and n or math.max(n, math.min(max_n, bucket_available(bucket)))
  position = (now_us() + bucket_take(bucket, taken, wait_us)) * 4
end
if taken ~= 0 or (bucket.dirty and max_n > 0) then
  local err = bucket_store(bucket)
  if err then return err end
end
return {allowed and 1 or 0, taken, bucket_available(bucket), math.ceil(wait_us), math.ceil(bucket.used), 1, position}
