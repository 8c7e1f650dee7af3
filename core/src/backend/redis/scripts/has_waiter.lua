-- Replies 1 if a token other than the holder's is queued and its client is still subscribed, or 0. It changes no key.
local queue_key = unpack(KEYS)
local holder_token, prefix = unpack(ARGV)
local is_gone = {}
for from = 0, redis.call('ZCARD', queue_key) - 1, 100 do
  for _, token in ipairs(redis.call('ZRANGE', queue_key, from, from + 99)) do
    local client = string.sub(token, 1, CLIENT_ID_LEN)
    if token ~= holder_token and not is_gone[client] then
      local channel = prefix .. 'wake:' .. client
      -- If PUBSUB is not permitted, the number of receivers of a message that clients ignore decides.
      local subscribers = redis.pcall('PUBSUB', 'NUMSUB', channel)[2] or redis.pcall('PUBLISH', channel, 'probe')
      if subscribers ~= 0 then return 1 end
      is_gone[client] = true
    end
  end
end
return 0
