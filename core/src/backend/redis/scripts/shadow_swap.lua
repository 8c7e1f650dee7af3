-- KEYS key shadow nothing
-- ARGV type size_verb size ttl_ms: puts the shadow, if it has this size, in the place of the key; with an empty ttl_ms the
-- key keeps the TTL that it has. Of size 0 there is no shadow: the key is deleted. Replies 1, or 0 for another size.
local kind = redis.pcall('TYPE', KEYS[1])
if kind.err then return kind end
if kind.ok ~= 'none' and kind.ok ~= ARGV[1] then
  return redis.error_reply('NOTA' .. string.upper(ARGV[1]) .. ' ' .. kind.ok .. ' ' .. KEYS[1])
end
local size = redis.pcall(ARGV[2], KEYS[2])
if type(size) == 'table' then return size end
if size ~= tonumber(ARGV[3]) then return 0 end
local left = ARGV[4]
if left == '' then
  left = redis.pcall('PTTL', KEYS[1])
  if type(left) == 'table' then return left end
end
left = tonumber(left)

-- All that follows is tried first where it changes nothing: a server may forbid one of it, or to write at all.
local tries = {{'UNLINK', KEYS[3]}}
if size > 0 then
  tries[2] = left < 0 and {'PERSIST', KEYS[3]} or {'PEXPIRE', KEYS[3], 1}
  tries[3] = {'RENAME', KEYS[2], KEYS[2]}
end
for _, command in ipairs(tries) do
  local done = redis.pcall(unpack(command))
  if type(done) == 'table' and done.err then return done end
end

-- A large old value is freed in the background; RENAME would free it at once.
redis.call('UNLINK', KEYS[1])
if size == 0 then return 1 end
redis.call('RENAME', KEYS[2], KEYS[1])
if left < 0 then
  redis.call('PERSIST', KEYS[1])
else
  redis.call('PEXPIRE', KEYS[1], math.max(left, 1))
end
return 1
