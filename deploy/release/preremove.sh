#!/bin/sh
# Stops the services before a removal, which dpkg announces with "remove" and rpm with 0. An update
# leaves them running. The data and the users stay.
case $1 in remove | 0)
	if [ -d /run/systemd/system ]; then
		systemctl disable --now shardstream-gateway.service shardstream-broker.service || true
		systemctl stop 'shardstream-broker@*.service' && systemctl disable shardstream-broker@.service || true
		systemctl stop 'shardstream-backup@*.timer' 'shardstream-backup@*.service' && systemctl disable shardstream-backup@.timer || true
	fi
	;;
esac
