//! Rate limits on Redis.

use crate::backend::rate_limiter::RateLimiter;
use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::backend::redis::sender::Redis;
use crate::backend::reply::Response;

impl RateLimiter for Redis {
    fn run(&self, call: Call) -> Response<Reply> {
        self.send(call, Ok)
    }
}
