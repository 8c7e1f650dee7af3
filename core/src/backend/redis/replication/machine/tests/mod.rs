//! Tests of the replicas' state: single cases, and a walk over all states.

mod counts;
mod walk;
