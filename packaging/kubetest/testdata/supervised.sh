#!/bin/sh
# This program holds a lock with the Go library: conch lock without a command has no guard. When the program's child is told to stop,
# the child reports whether the lock is still held.
echo $$ >/dev/shm/pid
(
	trap 'conch lock app/primary --try --quiet -- sleep 0; echo "the stopping child got exit code $?"; exit' TERM
	: >/dev/shm/ready
	sleep 1000 &
	wait
) &
exec conch lock app/primary --ttl 1h --lock-delay 0
