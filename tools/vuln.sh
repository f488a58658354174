#!/bin/sh
# Fails if the program calls code with a known vulnerability, or if no database is available.
# The arguments are the packages to check.
set -eu
go=${GO:-go}
db=https://vuln.go.dev

if ! curl -fsS --max-time 10 -o /dev/null $db/index/db.json; then
  # The module golang.org/x/vulndb contains the entries of the database, which govulncheck can read.
  version=$($go list -m -f '{{.Version}}' golang.org/x/vulndb@latest)
  (cd / && $go mod download "golang.org/x/vulndb@$version") # outside this module, so that go.sum stays as it is
  entries=$($go env GOMODCACHE)/golang.org/x/vulndb@$version/data/osv
  count=$(ls "$entries" | grep -c '^GO-.*\.json$') || { echo "no database: $entries has no entries"; exit 1; }
  date=$($go list -m -f '{{.Time.Format "2006-01-02"}}' "golang.org/x/vulndb@$version")
  echo "NOTE: $db does not answer. This check uses a copy of $date with $count entries, and misses later reports."
  db=file://$entries
fi
exec $go tool -modfile=tools/go.mod govulncheck -db "$db" "$@"
