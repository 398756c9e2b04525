#!/bin/sh
# Debian calls this with "configure" and the version that was there, Red Hat with the
# number of versions that are installed.
set -e

# check_new_binary succeeds if a restarted node would start and shut out no client. Otherwise it prints the reason. The check runs in
# a copy of the unit, so that it gets the arguments, drop-ins and environment files of the next start. It starts no node.
check_new_binary() {
	unit=conch-upgrade-check.service
	output=/run/conch-upgrade-check.log
	: >$output
	{
		echo '[Service]'
		systemctl cat conch.service | awk '/^[ \t]*\[[A-Za-z-]+\][ \t\r]*$/ { wanted = /Service/ } wanted'
		cat <<-END

			Environment=CONCH_CHECK_EXPOSURE=true
			Type=oneshot
			Restart=no
			RemainAfterExit=no
			SuccessExitStatus=
			TimeoutStartSec=60
			WatchdogSec=0
			ExecStartPre=
			ExecStartPost=
			ExecStop=
			ExecStopPost=
			PIDFile=
			RuntimeDirectoryPreserve=yes
			StandardOutput=file:$output
			StandardError=inherit
		END
	} | (umask 077 && cat >/run/systemd/system/$unit)
	result=0
	{ systemctl daemon-reload && systemctl start $unit 2>/dev/null; } || result=1
	[ $result = 0 ] || cat $output
	systemctl reset-failed $unit 2>/dev/null || true
	rm -f /run/systemd/system/$unit $output
	systemctl daemon-reload || true
	return $result
}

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
		if ! systemctl is-active --quiet conch.service || check_new_binary; then
			systemctl try-restart conch.service conch-backup.service || true
		else
			cat <<-END
				WARNING: the node was not restarted, and still runs the old binary, because the new binary failed its check.
				Correct this now, because the next reboot or crash starts the new binary. Then run: systemctl restart conch
				To keep a node open to the network, run "systemctl edit conch", and add these lines:
				  [Service]
				  Environment=CONCH_INSECURE=true
			END
		fi
		# A restart of conch-cron waits for the running jobs, so the operator chooses the time.
		for unit in conch-cron conch-cron-dir; do
			if systemctl is-active --quiet "$unit.service"; then
				echo "$unit still runs the old binary. To restart it once its running jobs have ended: systemctl restart $unit"
			fi
		done
	fi
fi
if [ $upgrade = no ]; then
	echo "Conch is installed. To create a cluster, list its machines on the first one: sudo conch init HOST..."
	echo "For a node that serves only this machine, run: sudo systemctl enable --now conch"
fi
