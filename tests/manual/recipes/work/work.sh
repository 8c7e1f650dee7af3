#!/bin/sh
# See work.py.
while :; do
    echo "$INSTANCE $QUORLOCK_FENCE step" >>journal
    sleep 0.025
    [ -e finish ] && break
done
echo "$INSTANCE $QUORLOCK_FENCE done" >>journal
