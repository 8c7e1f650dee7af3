-- KEYS key fence
-- ARGV value fence min_keep_ms [ttl_ms]: sets the value unless a larger fence has been seen; without ttl_ms the key keeps the
-- TTL that it has. Replies {1}, or {0, that fence}.
-- include admit.lua
local kind = redis.pcall('TYPE', KEYS[1])
if kind.err then return kind end
if kind.ok ~= 'none' and kind.ok ~= 'string' then
  return redis.error_reply('NOTASTRING ' .. kind.ok .. ' ' .. KEYS[1])
end
local keep = ARGV[4] and (tonumber(ARGV[4]) > tonumber(ARGV[3]) and ARGV[4] or ARGV[3]) or guard_ms(KEYS[1], ARGV[3]) or ''
local refusal = refused(KEYS[2], ARGV[2], keep)
if refusal then return refusal end
if ARGV[4] then
  redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[4])
else
  redis.call('SET', KEYS[1], ARGV[1], 'KEEPTTL')
end
return {1}
