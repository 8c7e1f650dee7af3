-- Read-only. Replies {PTTL, client ID, token fingerprint, fence, label, number of waiters}, with nil for what is missing. The PTTL is -1
-- without a TTL and -2 for a free lock. The token never leaves the server: the reply has only the client ID in it, and a hash to compare.
local lock_key, fence_key, label_key, queue_key, former_fence_key = unpack(KEYS)
-- include lib/mistyped.lua
local owner = redis.pcall('GET', lock_key)
if type(owner) == 'table' then return type_error(owner, 'NOTALOCK', lock_key) end
local fence = redis.pcall('GET', fence_key)
if type(fence) == 'table' then return type_error(fence, 'NOTAFENCE', fence_key) end
if fence and not tonumber(fence) then return redis.error_reply('NOTAFENCE string ' .. fence_key) end
-- With exact_keys, formats 1 and 2 stored the fence under another key.
fence = fence or (former_fence_key and tonumber(redis.pcall('GET', former_fence_key) or '')) or false
local waiters = redis.pcall('ZCARD', queue_key)
if type(waiters) == 'table' then return type_error(waiters, 'NOTAQUEUE', queue_key) end
local label = owner and redis.pcall('GET', label_key)
local client_id = owner and #owner == BASE_TOKEN_LEN and string.match(owner, '^(' .. string.rep('%x', CLIENT_ID_LEN) .. ')%.%x+$')
return {
  redis.call('PTTL', lock_key), client_id or false, owner and redis.sha1hex(owner), fence and tonumber(fence),
  type(label) == 'string' and label, waiters,
}
