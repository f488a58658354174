#!/usr/bin/env bash
# usage: test/with_s3.sh COMMAND...
#
# Runs a command beside a MinIO server on loopback. SHARDSTREAM_S3 names its bucket, and AWS's
# variables name the server. Without minio, the command runs without those variables.
set -euo pipefail
if ! command -v minio >/dev/null; then
  echo "NOTE: no minio: the backups go to a directory, and S3 is not tested."
  exec "$@"
fi
dir=$(mktemp -d)
mkdir "$dir/backups"
export AWS_ACCESS_KEY_ID=shardstream AWS_SECRET_ACCESS_KEY=shardstream-test
export AWS_ENDPOINT_URL_S3=http://127.0.0.1:14599 SHARDSTREAM_S3=s3://backups
MINIO_ROOT_USER=$AWS_ACCESS_KEY_ID MINIO_ROOT_PASSWORD=$AWS_SECRET_ACCESS_KEY MINIO_BROWSER=off MINIO_UPDATE=off \
  minio server --quiet --address "${AWS_ENDPOINT_URL_S3#http://}" "$dir" &
trap 'kill $!; wait; rm -rf "$dir"' EXIT
curl --silent --fail --retry 60 --retry-delay 1 --retry-all-errors "$AWS_ENDPOINT_URL_S3/minio/health/cluster"
"$@"
