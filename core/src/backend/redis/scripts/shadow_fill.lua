-- KEYS shadow
-- ARGV ttl_ms size_verb size fill_verb part...: adds the parts to a shadow that has this size. Replies {1, its size now},
-- or {0} if it has another: it has run out, was evicted, or somebody else has touched it.
local size = redis.pcall(ARGV[2], KEYS[1])
if type(size) == 'table' then return size end
if size ~= tonumber(ARGV[3]) then return {0} end
local done = redis.pcall(ARGV[4], KEYS[1], unpack(ARGV, 5))
if type(done) == 'table' and done.err then return done end
-- Not before the fill: after one write a server that is out of memory would take the others, too.
local kept = redis.pcall('PEXPIRE', KEYS[1], ARGV[1])
if type(kept) == 'table' then
  redis.pcall('UNLINK', KEYS[1])
  return kept
end
return {1, redis.call(ARGV[2], KEYS[1])}
