#!/bin/sh
# Work that needs 2 s to stop after SIGTERM.
trap 'sleep 2; echo working; echo stopped; exit' TERM
while :; do
	echo working
	sleep 0.1
done
