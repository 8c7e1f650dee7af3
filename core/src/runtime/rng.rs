//! Chance: from the operating system, since a generator in user space would be copied by fork, and parent and child would draw the
//! same tokens.

use std::time::Duration;

/// The seam for chance: tokens and the jitter of pauses.
pub(crate) trait Rng: Send + Sync {
    /// Fills `bytes` from a source fit for secrets.
    fn fill(&self, bytes: &mut [u8]);

    /// A number from 0 up to, not including, 1.
    fn unit(&self) -> f64 {
        let mut bytes = [0; 8];
        self.fill(&mut bytes);
        (u64::from_le_bytes(bytes) >> 11) as f64 / (1u64 << 53) as f64
    }

    /// A name that nobody else has.
    fn uuid(&self) -> uuid::Uuid {
        let mut bytes = [0; 16];
        self.fill(&mut bytes);
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }

    /// A pause, half of which is chance, so that many who pause fall out of step.
    fn jitter(&self, pause: Duration) -> Duration {
        pause.mul_f64(0.5 + 0.5 * self.unit())
    }
}

/// The operating system's generator.
pub(crate) struct SystemRng;

impl Rng for SystemRng {
    fn fill(&self, bytes: &mut [u8]) {
        #[cfg(quorlock_sim)]
        crate::runtime::sys::machine().fill(bytes);
        #[cfg(not(quorlock_sim))]
        getrandom::fill(bytes).expect("the operating system gives random bytes");
    }
}
