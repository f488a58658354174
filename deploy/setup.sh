#!/bin/sh
# Creates the secrets of one cluster in ./certs. It needs shardstream on the PATH.
#
#   deploy/setup.sh HOST...    # the names and addresses by which clients reach the gateways
#
# A second run renews the certificates and sets the hosts again. It keeps all keys.
set -eu
umask 077

case ${1:--} in -*)
	echo "usage: $0 HOST... (the names and addresses by which clients reach the gateways)" >&2
	exit 2
	;;
esac

[ -e certs/authority.json ] || echo "Creating a new authority. A cluster that already has certificates will not trust it."
shardstream certs init --dir certs >/dev/null
echo '*' >certs/.gitignore
shardstream certs issue broker broker --dir certs >/dev/null
shardstream certs issue gateway gateway --host "$(IFS=, && echo "$*")" --dir certs >/dev/null
shardstream certs issue operator operator --dir certs >/dev/null

if [ ! -s certs/keys/keys.yaml ]; then
	secret=$(head -c 30 /dev/urandom | base64)
	mkdir -p certs/keys
	echo "export AWS_ACCESS_KEY_ID=admin AWS_SECRET_ACCESS_KEY=$secret" >certs/admin.env
	printf 'keys:\n  - access-key: admin\n    secret-key: "%s"\n' "$secret" >certs/keys/keys.yaml
fi

shardstream certs list --dir certs
echo "
Gateways also need certs/keys, which has the access keys.
Clients need certs/ca.crt and an access key. The key in certs/admin.env has full access.
Keep certs/authority.json safe, and never copy it to a broker or a gateway."
