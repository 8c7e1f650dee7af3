"""The owner's settings for a release. They come from environment variables, and have no defaults."""

import os
import re
from dataclasses import dataclass

# Each variable's pattern, and its description for the message.
VARIABLES = {
    "QUORLOCK_REPOSITORY_URL": (r"https://[\w.-]+/[\w.-]+/[\w.-]+(?<!\.git)", "the repository's URL, as https://HOST/OWNER/NAME without .git"),
    "QUORLOCK_NPM_SCOPE": (r"@[a-z0-9][a-z0-9._-]*", "the npm scope of the platform packages, as @NAME in lower case"),
    "QUORLOCK_MAVEN_GROUP": (r"[a-z][\w-]*(\.[\w-]+)+", "the namespace that Maven Central has verified, as a reversed domain name"),
    "QUORLOCK_MAINTAINER": (r"\S(.*\S)?", "the name of the person or organization that the POMs list as the developer"),
}


class ReleaseError(Exception):
    """A problem that the owner must fix. The scripts print it without a traceback."""


@dataclass(frozen=True)
class Settings:
    repository_url: str
    npm_scope: str
    maven_group: str
    maintainer: str


def read_settings() -> Settings:
    """Return the settings, or raise an error that names every missing or invalid one."""
    problems = []
    for name, (pattern, description) in VARIABLES.items():
        value = os.environ.get(name, "")
        if not value:
            problems.append(f"{name} is not set: set it to {description}")
        elif not re.fullmatch(pattern, value):
            # A URL may have been copied with its credentials.
            shown = re.sub(r"//.*@", "//***@", value)
            problems.append(f"{name} is {shown!r}: set it to {description}")
    if problems:
        raise ReleaseError("\n".join(problems))
    return Settings(*(os.environ[name] for name in VARIABLES))
