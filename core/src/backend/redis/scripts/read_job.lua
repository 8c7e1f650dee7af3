-- Reads a job's state on one server of a quorum. Replies with the value and the PTTL of each key.
local result_key, attempts_key, tombstone_key = unpack(KEYS)
local reply = {}
for i, key in ipairs({result_key, attempts_key, tombstone_key}) do
  reply[2 * i - 1], reply[2 * i] = redis.call('GET', key), redis.call('PTTL', key)
end
return reply
