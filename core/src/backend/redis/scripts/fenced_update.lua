-- KEYS fence, then those of the caller's script
-- ARGV fence min_keep_ms, then those of the caller's script: runs that, which is `update`, unless a larger fence has been seen. Replies
-- {1, what it returns}, or {0, that fence}.
-- include admit.lua
local guard, fence, min_keep = table.remove(KEYS, 1), table.remove(ARGV, 1), table.remove(ARGV, 1)
local key = KEYS[1]
local with_value = guard_ms(key, min_keep)
-- Without a value the token keeps its own lifetime. A new one is permanent if the script has other keys, which it may protect.
local without_value = with_value or guard_ms(guard, min_keep) or (#KEYS == 1 and min_keep or '')
-- The script may create a permanent value and then fail.
local before = with_value or ''
local refusal = refused(guard, fence, before)
if refusal then return refusal end
local result = update(KEYS, ARGV)
-- The script may have changed the value's TTL. If it deleted the value, the token stays as long as it would have.
local after = guard_ms(key, min_keep) or without_value
if after == '' and before ~= '' then
  redis.call('SET', guard, fence)
elseif after ~= before then
  redis.call('SET', guard, fence, 'PX', after)
end
return {1, result}
