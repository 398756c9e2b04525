#!/bin/sh
# The data stays: it may be the last copy of what the cluster knows.
set -e

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
case "$1" in
purge)
	rm -f /etc/conch.toml
	;;
remove | 0)
	if [ -d /var/lib/conch ]; then
		echo "The data in /var/lib/conch stays. Delete it when this node is not needed again."
	fi
	;;
esac
