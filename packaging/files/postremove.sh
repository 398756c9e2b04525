#!/bin/sh
# The data and the cluster secret stay, because they may be the last copies.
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
	if [ -e /etc/conch/secret ]; then
		echo "The cluster secret in /etc/conch/secret stays. It gives full access to the cluster, so delete it with the data."
	fi
	;;
esac
