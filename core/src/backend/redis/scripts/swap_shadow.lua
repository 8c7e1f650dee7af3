-- Replaces the key with its shadow key (see fill_shadow.lua). With an empty ttl_ms the key keeps its TTL. With a size of 0 there is no
-- shadow key, and the key is deleted. probe_key never exists. Replies 1, or 0 if the shadow key does not have the expected size.
local key, shadow_key, probe_key = unpack(KEYS)
local expected_type, size_command, expected_size, ttl_ms = unpack(ARGV)
local key_type = redis.pcall('TYPE', key)
if key_type.err then return key_type end
if key_type.ok ~= 'none' and key_type.ok ~= expected_type then
  return redis.error_reply('NOTA' .. string.upper(expected_type) .. ' ' .. key_type.ok .. ' ' .. key)
end
local size = redis.pcall(size_command, shadow_key)
if type(size) == 'table' then return size end
if size ~= tonumber(expected_size) then return 0 end
if ttl_ms == '' then
  ttl_ms = redis.pcall('PTTL', key)
  if type(ttl_ms) == 'table' then return ttl_ms end
end
ttl_ms = tonumber(ttl_ms)

-- Try each of the following commands first in a form that changes nothing. The server may forbid one of them, or all writes.
local probes = {{'UNLINK', probe_key}}
if size > 0 then
  probes[2] = ttl_ms < 0 and {'PERSIST', probe_key} or {'PEXPIRE', probe_key, 1}
  probes[3] = {'RENAME', shadow_key, shadow_key}
end
for _, command in ipairs(probes) do
  local reply = redis.pcall(unpack(command))
  if type(reply) == 'table' and reply.err then return reply end
end

-- UNLINK frees a large old value in the background. RENAME would block the server to free it.
redis.call('UNLINK', key)
if size == 0 then return 1 end
redis.call('RENAME', shadow_key, key)
if ttl_ms < 0 then
  redis.call('PERSIST', key)
else
  redis.call('PEXPIRE', key, math.max(ttl_ms, 1))
end
return 1
