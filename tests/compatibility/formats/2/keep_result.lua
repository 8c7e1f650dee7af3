-- KEYS lock result attempts  ARGV token keep_ms result
-- Keeps what a job gave that runs once, if the lock under which it ran is still ours. Replies 1, or 0.
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[2], ARGV[3], 'PX', ARGV[2])
redis.call('DEL', KEYS[3])
return 1
