//! The job of `quorlock run` that has started this process, directly or through others.

#[derive(Debug, Clone)]
pub(crate) struct EnclosingJob {
    pub name: String,
    pub fence: u64,
}

impl EnclosingJob {
    /// Reads the variables that the job's command gets.
    pub(super) fn from_environment() -> Option<EnclosingJob> {
        let name = std::env::var("QUORLOCK_NAME").ok()?;
        Some(EnclosingJob { name, fence: std::env::var("QUORLOCK_FENCE").ok()?.parse().ok()? })
    }
}
