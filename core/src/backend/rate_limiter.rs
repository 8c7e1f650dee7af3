//! The capability of rate limits.

use crate::backend::redis::reply::Reply;
use crate::backend::redis::script::Call;
use crate::backend::reply::Response;

pub(crate) trait RateLimiter {
    fn run(&self, call: Call) -> Response<Reply>;
}
