#!/bin/sh
# Debian calls this with "configure" and the version that was there, Red Hat with the
# number of versions that are installed.
set -e

if ! getent passwd conch >/dev/null; then
	useradd --system --user-group --home-dir /var/lib/conch --no-create-home --shell /usr/sbin/nologin conch
fi

if [ "$1" = configure ] && [ ! -e /etc/conch.toml ]; then
	install -m 644 /usr/share/conch/conch.toml /etc/conch.toml
fi

upgrade=no
case "$1" in
configure) [ -z "$2" ] || upgrade=yes ;;
[2-9]*) upgrade=yes ;;
esac

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
	if [ $upgrade = yes ]; then
		systemctl try-restart conch.service conch-backup.service || true
		# A restart of conch-cron waits for the running jobs, so the operator chooses the time.
		if systemctl is-active --quiet conch-cron.service; then
			echo "conch-cron still runs the old binary. To restart it once its running jobs have ended: systemctl restart conch-cron"
		fi
	fi
fi
if [ $upgrade = no ]; then
	echo "Conch is installed. Look at /etc/conch.toml, then: systemctl enable --now conch"
fi
