-- Tells the holders that watch for waiters about one. They subscribe to the channel that has the name of the queue. Channels span
-- databases, so the message has the last fence, by which a holder recognizes its own lock. Needs lock_key, fence_key and queue_key.
if (redis.pcall('PUBSUB', 'NUMSUB', queue_key)[2] or 1) > 0 then
  local last_fence = redis.pcall('GET', fence_key)
  redis.pcall('PUBLISH', queue_key, 'wanted ' .. (type(last_fence) == 'string' and last_fence or '0') .. ' ' .. lock_key)
end
