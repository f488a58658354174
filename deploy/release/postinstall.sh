#!/bin/sh
# The deb and the rpm run this after an installation or an update. It starts and restarts nothing,
# because brokers must restart one at a time.
set -e
if command -v systemd-sysusers >/dev/null; then
	systemd-sysusers shardstream.conf
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload || true
fi
