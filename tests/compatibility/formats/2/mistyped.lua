-- An error of a key that has another type than ours, or the error as it came.
local function mistyped(reply, code, key)
  if string.find(reply.err, 'WRONGTYPE', 1, true) then
    return redis.error_reply(code .. ' ' .. redis.call('TYPE', key).ok .. ' ' .. key)
  end
  return reply
end

