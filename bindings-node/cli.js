#!/usr/bin/env sh
':' /*
# The `quorlock` command. This file is both a shell script and JavaScript.
#
# Node resets ignored signals, hides inherited descriptors and raises the limit on open files before it runs any script, and the shell
# drops some variables. These lines record the original state, which `quorlock run` restores for its command (cli/src/inherited.rs).
QUORLOCK_LAUNCH_DESCRIPTORS=
for QUORLOCK_LAUNCH_PATH in /dev/fd/*; do
  if [ -e "$QUORLOCK_LAUNCH_PATH" ] && ! [ "$QUORLOCK_LAUNCH_PATH" -ef "$0" ]; then
    QUORLOCK_LAUNCH_DESCRIPTORS="$QUORLOCK_LAUNCH_DESCRIPTORS $QUORLOCK_LAUNCH_PATH"
  fi
done
# Where sh is bash, it inherits options through SHELLOPTS: -x must not print the environment, and -e must not stop at a missing /proc.
{
  QUORLOCK_LAUNCH_OPEN_FILES=$(ulimit -S -n) || :
  QUORLOCK_LAUNCH_SIGNALS=$(command -p grep '^SigIgn:' /proc/self/status) || :
  QUORLOCK_LAUNCH_ENVIRON=$(command -p base64 "/proc/$$/environ") || :
  # Linux limits one variable to 128 KiB.
  [ "${#QUORLOCK_LAUNCH_ENVIRON}" -lt 131000 ] || QUORLOCK_LAUNCH_ENVIRON=
  export QUORLOCK_LAUNCH_DESCRIPTORS QUORLOCK_LAUNCH_OPEN_FILES QUORLOCK_LAUNCH_SIGNALS QUORLOCK_LAUNCH_ENVIRON
} 2>/dev/null
exec node -- "$0" "$@"
*/
'use strict'
process.exitCode = require('./lib/native.js').commandLine(process.argv.slice(2), [process.execPath, __filename])
