#!/bin/sh
# Writes all files of the image except its programs. deploy/Dockerfile and `make dist` run it in the
# repository's root.
#
#   deploy/release/rootfs.sh DIR CA-ROOTS
set -eu
umask 022
docs=$1/usr/share/doc/shardstream

# A new volume gets the owner of the directory in the image, so the image must have the directory.
mkdir -p "$1/etc/ssl/certs" "$1/var/lib/shardstream" "$1/tmp" "$docs"
cat "$2" >"$1/etc/ssl/certs/ca-certificates.crt"
echo 'shardstream:x:65532:65532:shardstream:/var/lib/shardstream:/sbin/nologin' >"$1/etc/passwd"
echo 'shardstream:x:65532:' >"$1/etc/group"
cat LICENSE >"$docs/LICENSE"
{
	tools/notices.sh
	printf '\n======== /etc/ssl/certs/ca-certificates.crt\n\nThe root certificates of Mozilla, under the MPL-2.0, whose text is above.\n'
} >"$docs/THIRD-PARTY-LICENSES"
