-- Read-only. Replies {the server's time in microseconds, a scheduled job's record or nil}.
local record_key = unpack(KEYS)
local time = redis.call('TIME')
return {time[1] * 1000000 + time[2], redis.call('GET', record_key)}
