//! `quorlock doctor`: what can give a lock two holders, or lose it, on these servers.

use crate::admin::print;
use crate::arguments::DoctorArguments;
use crate::exit::{self, Failure, Outcome};
use crate::settings::{SERVER_TIMEOUT, Settings};
use crate::show::{GREEN, RED, YELLOW, paint};
use crate::wrap::{terminal_width, wrap};
use crate::{escape, obstacle};
use quorlock::bridge::{Check, Finding, Risk, block_on, diagnose_and_probe};
use serde_json::{Value, json};

/// How many servers, or different details, one entry names. The JSON has all.
const MAX_LISTED: usize = 3;
/// The indentation of an entry's further lines, which start below the name of its check.
const INDENT: usize = 9;
const CHECK_WIDTH: usize = 19;

/// In the order of the report.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Status {
    Risk,
    Accepted,
    Unknown,
    Ok,
}

pub(crate) fn doctor(settings: &Settings, arguments: &DoctorArguments) -> Outcome {
    let prefix = arguments.prefix.as_deref();
    let client = settings.for_test_lock(prefix).examiner()?;
    let pinged = block_on(client.ping(SERVER_TIMEOUT))?;
    let (findings, grant_errors, note) =
        block_on(diagnose_and_probe(&client, &pinged, prefix, arguments.ttl, arguments.server_timeout))?;
    let obstacle = obstacle::to_grant(&client, &pinged, &grant_errors);
    // That test lock reaches neither a cluster's other primaries, nor a database without the schema.
    let refusal = findings.iter().find(|it| pinged.len() == 1 && it.check == Check::TestLock && it.risk.is_some());
    let obstacle = obstacle.or(refusal.map(|it| format!("{} grants no locks: {}", it.server, it.detail)));
    let is_accepted = |finding: &Finding| arguments.accept.iter().any(|name| name == finding.check.name());
    let status = |finding: &Finding| match finding.risk {
        Some(_) if is_accepted(finding) => Status::Accepted,
        Some(_) => Status::Risk,
        None if finding.is_known => Status::Ok,
        None => Status::Unknown,
    };
    let findings: Vec<_> = findings.iter().map(|finding| (status(finding), finding)).collect();
    let printed = match arguments.json {
        true => print(escape::json(&findings.iter().map(to_json).collect())),
        false => report(&findings).into_iter().chain(note.map(format_note)).try_for_each(print),
    };
    // These come first, because a closed stdout counts as a success.
    if let Some(reason) = obstacle {
        return Err(Failure::new(exit::UNAVAILABLE, reason));
    }
    let fails = |status| status == Status::Risk || (arguments.strict && status == Status::Unknown);
    let failed: Vec<_> = findings.iter().filter(|(status, it)| fails(*status) && !is_accepted(it)).collect();
    if !failed.is_empty() {
        let names = arguments.accept.iter().map(String::as_str).chain(failed.iter().map(|(_, it)| it.check.name()));
        let has_unknown = failed.iter().any(|(status, _)| *status == Status::Unknown);
        let what = if has_unknown { "risks and unknown checks" } else { "risks" };
        let names = distinct(names).join(",");
        return Err(Failure::new(1, format_args!("fix the {what}, or accept them with --accept {names}")));
    }
    printed?;
    Ok(0)
}

fn to_json((status, finding): &(Status, &Finding)) -> Value {
    let remedies = finding.risk.map(|risk| risk.remedies()).unwrap_or_default();
    json!({
        "check": finding.check.name(),
        "server": finding.server,
        "status": match status {
            Status::Risk | Status::Accepted => "risk",
            Status::Unknown => "unknown",
            Status::Ok => "ok",
        },
        "accepted": *status == Status::Accepted,
        "detail": finding.detail,
        "effect": finding.risk.map(|risk| risk.effect()),
        "fix": finding.risk.map(|risk| risk.fix()),
        "cost": remedies.first().map(|(_, cost)| cost),
        "alternatives": remedies.iter().skip(1).map(|(fix, cost)| json!({"fix": fix, "cost": cost})).collect::<Value>(),
        "fenced": finding.risk.map(|risk| risk.is_fenced()),
    })
}

fn advice(check: Check, risk: Risk) -> Vec<String> {
    let mut lines = vec![format!("Effect: {}", risk.effect())];
    if risk.is_fenced() {
        lines.push(format!("Fencing covers this: if your writes check fencing tokens, pass --accept {}", check.name()));
    }
    for (index, (fix, cost)) in risk.remedies().into_iter().enumerate() {
        lines.extend([format!("{}: {fix}", if index == 0 { "Fix" } else { "Or" }), format!("Cost: {cost}")]);
    }
    lines
}

/// Returns one entry for each outcome of each check, however many servers have it.
fn report(findings: &[(Status, &Finding)]) -> Vec<String> {
    let has_one_server = distinct(findings.iter().map(|(_, it)| &it.server)).len() == 1;
    let unknown = distinct(findings.iter().filter(|(status, _)| *status == Status::Unknown).map(|(_, it)| it.check));
    // A server that is down would fill the screen with one cause.
    let is_down = |server: &str| {
        findings.iter().any(|(_, it)| it.server == server && it.check == Check::Reachable && it.risk.is_some())
    };
    let (skipped, findings): (Vec<_>, Vec<_>) =
        findings.iter().copied().partition(|(status, it)| *status == Status::Unknown && is_down(&it.server));
    let mut entries = distinct(findings.iter().map(|(status, it)| (*status, it.check, it.risk)));
    entries.sort();
    let mut lines = Vec::new();
    for entry @ (status, check, risk) in entries {
        if status == Status::Ok && findings.iter().any(|(other, it)| it.check == check && *other != Status::Ok) {
            continue;
        }
        let members = || findings.iter().filter(|(status, it)| (*status, it.check, it.risk) == entry).map(|(_, it)| it);
        let details = distinct(members().map(|it| it.detail.clone()));
        let with_servers = |detail: &String| match has_one_server {
            true => detail.clone(),
            false => {
                let servers = members().filter(|it| it.detail == *detail).map(|it| it.server.clone());
                format!("{}: {detail}", shorten(servers.collect(), MAX_LISTED).join(", "))
            }
        };
        let mut text = match status {
            Status::Ok if details.len() == 1 => details,
            Status::Ok => vec![format!("{}; the others are ok too", with_servers(&details[0]))],
            _ => shorten(details.iter().map(with_servers).collect(), MAX_LISTED),
        };
        text.extend(risk.into_iter().flat_map(|risk| advice(check, risk)));
        lines.extend(format_entry(status, check.name(), &text));
    }
    if !skipped.is_empty() {
        let servers = shorten(distinct(skipped.iter().map(|(_, it)| it.server.clone())), MAX_LISTED).join(", ");
        lines.extend(format_entry(Status::Unknown, "other checks", &[format!("{servers}: the server is unusable")]));
    }
    match unknown.len() {
        0 => {}
        1 => lines.push("1 check is unknown".to_owned()),
        count => lines.push(format!("{count} checks are unknown")),
    }
    lines
}

fn format_entry(status: Status, check: &str, text: &[String]) -> Vec<String> {
    let (colour, word) = match status {
        Status::Risk => (RED, "RISK"),
        Status::Accepted => (YELLOW, "accepted"),
        Status::Unknown => (YELLOW, "unknown"),
        Status::Ok => (GREEN, "ok"),
    };
    let width = terminal_width().unwrap_or(usize::MAX);
    let lines = text.iter().enumerate().map(|(index, line)| {
        let (head, column) = match index {
            0 => (format!("{} {check:CHECK_WIDTH$}", paint(colour, &format!("{word:8}"))), INDENT + CHECK_WIDTH),
            _ => (" ".repeat(INDENT), INDENT),
        };
        head + &wrap(&escape::text(line), column, INDENT + 2, width)
    });
    lines.collect()
}

fn format_note(note: String) -> String {
    wrap(&format!("Note: {note}"), 0, 2, terminal_width().unwrap_or(usize::MAX))
}

fn shorten(mut items: Vec<String>, max: usize) -> Vec<String> {
    let rest = items.len().saturating_sub(max);
    items.truncate(max);
    items.extend((rest > 0).then(|| format!("and {rest} more")));
    items
}

/// Removes repeats, and keeps the order.
fn distinct<T: PartialEq>(items: impl Iterator<Item = T>) -> Vec<T> {
    let mut distinct = Vec::new();
    for item in items {
        if !distinct.contains(&item) {
            distinct.push(item);
        }
    }
    distinct
}
