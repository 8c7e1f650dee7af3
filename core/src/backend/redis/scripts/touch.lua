-- A write for WAIT to wait for. It leaves no key, and replies the time. A full server refuses SET only as a script's first write.
local key = unpack(KEYS)
redis.call('DEL', key)
redis.call('SET', key, '', 'PX', '1000')
redis.call('DEL', key)
return redis.call('TIME')
