-- KEYS result attempts tombstone
-- Reads what one server of a quorum has of a job. Replies with the value and the PTTL of each key.
local reply = {}
for i, key in ipairs(KEYS) do
  reply[2 * i - 1], reply[2 * i] = redis.call('GET', key), redis.call('PTTL', key)
end
return reply
