#!/bin/sh
# Debian calls this with "remove" or "upgrade", Red Hat with the number of versions that
# stay. An upgrade leaves the node running until the new version restarts it.
set -e

case "$1" in
remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl disable --now conch-cron.service conch-cron-dir.service conch-backup.service conch.service || true
	fi
	;;
esac
