-- Read-only. Replies {a client's registration, or nil}.
local registration_key = unpack(KEYS)
return {redis.call('GET', registration_key)}
