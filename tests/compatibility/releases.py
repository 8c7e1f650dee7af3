"""The released commits, the known exceptions, and access to the files of both a release and the working tree."""

import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Newest first.
RELEASES = ["1cb1245a", "010a00d2", "2b2ba4c8", "d6cb049c", "ad2fd6ce", "10eea2c9", "6549c9c", "8600ff3", "e481ad6"]


def gained_fields(struct, *fields):
    return [f"constructible_struct_adds_field: field {struct}.{field} in" for field in fields]


# These fields break a complete struct literal or pattern. They cannot be removed, because later releases have them.
FIELDS_SINCE_8600FF3 = gained_fields("ClientOptions", "tls_verify", "username", "password", "password_file", "credentials")
FIELDS_SINCE_E481AD6 = [
    *FIELDS_SINCE_8600FF3,
    *gained_fields("ClientOptions", "max_ttl", "restart_guard", "confirm_replicas", "keep_fence"),
    *gained_fields("ServerStatus", "role", "guarded"),
    *gained_fields("Decision", "limit"),
]

# What a check reports but may not fail on: a part of the message, by check and release. Never add a break that can still be undone.
KNOWN_EXCEPTIONS = {
    ("rust", "8600ff3"): [
        *FIELDS_SINCE_8600FF3,
        # Not a break: the names are now any `AsRef<[u8]>`, which includes `String`.
        "PlainLock::new changed from `fn<>(&Client, Vec<String>,",
    ],
    ("rust", "e481ad6"): [
        *FIELDS_SINCE_E481AD6,
        # Not breaks: `Begun` gained a type parameter that defaults to `JobResult`.
        "impl Debug for Begun was removed",
        "Begun::Done::0 changed from `JobResult` to `R`",
        # Not breaks: `async fn` became the equivalent `fn -> impl Future + Send`.
        "quorlock::Lock::acquire changed from `async fn",
        "quorlock::Lock::try_acquire changed from `async fn",
    ],
    # Not a break: Java makes every class in an interface public, but no program can name the package-private `Entities`.
    # Nor is a new element of an annotation, if it has a default. Only a class that implements the annotation would notice.
    ("java", "ad2fd6ce"): ["quorlock.spring.boot.Entities$OtherProvider ", "quorlock.spring.boot.WithLock releaseAfterClaim:"],
    # Not a break: the class is still a named tuple with the same fields, through a private base class.
    ("python", "e481ad6"): ["ServerStatus: Base class was removed"],
    # Not a break: node:sqlite's DatabaseSync is now recognized by `open`, which it has in more versions of Node.js.
    ("node", "e481ad6"): [".createSession"],
}


def run(*command, check=True, **options):
    done = subprocess.run(command, capture_output=True, text=True, check=False, **options)
    assert not check or done.returncode == 0, f"{' '.join(map(str, command))} exited with {done.returncode}:\n{done.stdout}{done.stderr}"
    return done


def extract(release, folder):
    """Writes the files of a release into `folder`, and returns it."""
    found = run("git", "cat-file", "-e", f"{release}^{{commit}}", cwd=ROOT, check=False)
    assert found.returncode == 0, f"this clone lacks the released commit {release}: run `git fetch --unshallow`"
    run("bash", "-o", "pipefail", "-c", 'git archive "$0" | tar -x -C "$1"', release, folder, cwd=ROOT)
    return folder


def copy(folder, *paths):
    """Copies files and folders of the working tree into `folder`, and returns it."""
    for path in paths:
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        if (ROOT / path).is_dir():
            shutil.copytree(ROOT / path, folder / path, ignore=shutil.ignore_patterns("node_modules", "__pycache__"))
        else:
            shutil.copy(ROOT / path, folder / path)
    return folder


def edit(path, *replacements):
    """Replaces the first occurrence of each string in a file."""
    text = path.read_text()
    for old, new in replacements:
        assert old in text, f"{path} does not contain {old!r}"
        text = text.replace(old, new, 1)
    path.write_text(text)


def assert_compatible(check, release, breaks):
    """Fails on a break that is not a known exception, and on a known exception that is no longer a break."""
    known = KNOWN_EXCEPTIONS.get((check, release), [])
    new = sorted({message for message in breaks if not any(part in message for part in known)})
    assert not new, f"breaks since {release}:\n" + "\n".join(new)
    stale = [part for part in known if not any(part in message for message in breaks)]
    assert not stale, f"remove these from KNOWN_EXCEPTIONS: {stale}"


def compare(released, current):
    """Compares two mappings from a name to its definition. New names are allowed."""
    removed = [f"{name} was removed" for name in released if name not in current]
    return removed + [f"{name} changed from `{old}` to `{current[name]}`" for name, old in released.items() if current.get(name, old) != old]


def assert_reported(breaks, *parts):
    """Fails unless each string is part of a message."""
    missing = [part for part in parts if not any(part in message for message in breaks)]
    assert not missing, f"{missing} not among:\n" + "\n".join(breaks)
