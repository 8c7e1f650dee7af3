#!/bin/bash
# The compiler wrapper of portable.sh. dash would drop cargo's environment variables that have a hyphen in their name.
exec "$@" --cfg quorlock_portable
