//! The time zone of a cron expression, and where it came from.

use crate::error::{Error, Result};
use crate::runtime::on_large_stack;
use jiff::tz::TimeZone;
use std::fmt;

#[derive(Debug)]
pub(super) struct Zone {
    pub rules: TimeZone,
    /// The name by which another machine can load it. A copied `/etc/localtime` has none.
    pub name: Option<String>,
    source: &'static str,
}

impl Zone {
    /// Loads a zone by its IANA name. `parameter` is where the caller has set it.
    pub(super) fn named(name: &str, parameter: &'static str) -> Result<Zone> {
        let reason = "is not a time zone; use an IANA name such as Europe/Berlin or UTC";
        let rules = on_large_stack(|| TimeZone::get(name.trim()).ok()).filter(|rules| !rules.is_unknown());
        let rules = rules.ok_or_else(|| Error::invalid(parameter, format_args!("{name:?}"), reason))?;
        Ok(Zone { name: rules.iana_name().map(str::to_owned), rules, source: parameter })
    }

    pub(super) fn in_prefix(self) -> Zone {
        Zone { source: "the expression's prefix", ..self }
    }

    /// Returns the process's zone.
    pub(super) fn system() -> Zone {
        let (rules, variable) = (on_large_stack(TimeZone::system), std::env::var("TZ").ok());
        if rules.is_unknown() {
            return Zone { rules, name: Some("UTC".to_owned()), source: "the default, as the machine's is unknown" };
        }
        let source = if variable.is_some() { "the TZ variable" } else { "the machine's settings" };
        let posix_rule = variable.filter(|rule| on_large_stack(|| TimeZone::posix(rule).is_ok()));
        Zone { name: rules.iana_name().map(str::to_owned).or(posix_rule), rules, source }
    }

    /// Loads a zone by the name in a job's record.
    pub(super) fn stored(name: &str) -> Option<Zone> {
        let rules = on_large_stack(|| TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok())?;
        Some(Zone { rules, name: Some(name.to_owned()), source: "the job's record" })
    }
}

impl fmt::Display for Zone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (from {})", self.name.as_deref().unwrap_or("local time"), self.source)
    }
}
