//! Reads the reply to a [list](super::list) of calls, whose format `scripts/lib/list.lua` describes.

use super::constants::LIST_CALL_FAILED;
use redis::Value;

/// Returns how many elements follow this one in the same call's reply.
fn array_len(first: i64) -> usize {
    usize::try_from(LIST_CALL_FAILED.saturating_sub(first)).unwrap_or(0)
}

/// Returns the number of calls that `values` answers, or `None` if it is no reply to a list.
pub(super) fn count(mut values: &[Value]) -> Option<usize> {
    let mut count = 0;
    while let [first, rest @ ..] = values {
        let Value::Int(first) = first else { return None };
        values = rest.get(array_len(*first)..)?;
        count += 1;
    }
    Some(count)
}

/// Returns the reply of each call, or `None` for one that has failed.
pub(super) fn split(reply: Value) -> impl Iterator<Item = Option<Value>> {
    let mut values = if let Value::Array(values) = reply { values } else { Vec::new() }.into_iter();
    std::iter::from_fn(move || {
        Some(match values.next()? {
            Value::Int(LIST_CALL_FAILED) => None,
            Value::Int(first @ ..0) => Some(Value::Array(values.by_ref().take(array_len(first)).collect())),
            value => Some(value),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_arrays_and_failures_are_told_apart() {
        let values = [7, -3, 0, -1, -1, 0].map(Value::Int).to_vec();
        assert_eq!(count(&values), Some(4));
        let array = Value::Array(vec![Value::Int(0), Value::Int(-1)]);
        let replies: Vec<_> = split(Value::Array(values)).collect();
        assert_eq!(replies, [Some(Value::Int(7)), Some(array), None, Some(Value::Int(0))]);
    }

    #[test]
    fn another_reply_has_no_count() {
        for values in [vec![Value::Nil], vec![Value::Int(-3), Value::Int(0)], vec![Value::Int(i64::MIN)]] {
            assert_eq!(count(&values), None, "{values:?}");
        }
    }
}
