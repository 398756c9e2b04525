#!/bin/sh
# Holds one lock for good, while two callers compete for another, all with default settings. The first word of a line is an event.

if [ "$1" = write ]; then # runs under the lock, and checks it as a fenced resource would
	last=$(tail -n 1 /tmp/tokens)
	[ "$CONCH_TOKEN" -gt "$last" ] || echo "violation token $CONCH_TOKEN follows $last"
	echo "$CONCH_TOKEN" >>/tmp/tokens
	sleep 0.1
	[ "$(tail -n 1 /tmp/tokens)" = "$CONCH_TOKEN" ] || echo "violation another holder overlaps token $CONCH_TOKEN"
	echo "written $CONCH_TOKEN"
	exit
fi

echo 0 >/tmp/tokens
for caller in 1 2; do
	while sleep 0.5; do
		conch lock app/counter -- sh "$0" write || echo "failed caller $caller with exit code $?"
	done &
done
while sleep 0.5; do
	conch lock app/held -- sh -c 'while echo holding; do sleep 1; done'
	echo "lost with exit code $?"
done
