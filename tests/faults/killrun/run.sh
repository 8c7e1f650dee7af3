#!/bin/bash
# Builds the workers beside the packages that tests/faults/install.sh has installed in target/killrun, shows that the checks of
# the kill run see a violation, and runs it. Arguments go to run.py instead, if there are any. Writes to target/killrun only.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../../.." && pwd)
python=${PYTHON:-python3}
out=$root/target/killrun

export PYTHONPATH=$root/tests/testbed
cp "$here/worker.mjs" "$out/node"
export PKG_CONFIG_PATH=$out/prefix/lib/pkgconfig
# shellcheck disable=SC2046
cc -std=c23 -O2 -Wall -Wextra -Werror -o "$out/worker-c" "$here/worker.c" \
  $(pkg-config --cflags --libs quorlock) -Wl,-rpath,"$out/prefix/lib"
javac -Xlint:all -Werror -cp "$out/java/quorlock.jar" -d "$out/java" "$here/Worker.java"
# Workers restart all the time, so these options make a JVM start quickly, stay small, and leave no files when it is killed.
cat >"$out/java/arguments" <<EOF
-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx32m -XX:-UsePerfData --enable-native-access=ALL-UNNAMED
"-Djava.io.tmpdir=$out/java" -cp "$out/java:$out/java/quorlock.jar" Worker
EOF

if [ $# -gt 0 ]; then
  exec "$python" -B "$here/run.py" "$out" "$@"
fi
"$python" -B "$here/run.py" "$out" --sabotage
"$python" -B "$here/run.py" "$out"
"$python" -B "$here/run.py" "$out" --servers 3 --seconds 30
for store in postgresql etcd mysql; do "$python" -B "$here/run.py" "$out" --store $store --seconds 20; done
"$python" -B "$here/run.py" "$out" --store zookeeper --seconds 40
exec "$python" -B "$here/run.py" "$out" --cluster --seconds 30
