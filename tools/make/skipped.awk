# Prints what `make test` skipped for lack of a tool, grouped by the reason, and then one line of totals. It reads the output of
# `go test -json`, and files PART.skipped with one reason on each line. The variable status is the exit status of the parts.

# The reasons of the tests that belong to another part, to a long form or to a benchmark.
BEGIN { elsewhere = "make (test|bench|generate)[a-z-]* (ONLY=|runs it)|SHARDSTREAM_(LONG|MEASURE|ROUNDS|S3|AGING)([^A-Z_]|$)" }

function member(name) {
	if (!match($0, "\"" name "\":\"([^\"\\\\]|\\\\.)*")) return ""
	return substr($0, RSTART + length(name) + 4, RLENGTH - length(name) - 4)
}

function add(name, reason) {
	skipped++
	if (reason ~ elsewhere) return
	sub(/^ *[^ ]+\.go:[0-9]+: (SKIPPED: )?/, "", reason)
	sub(/\\n$/, "", reason)
	if (reason == "") reason = "the test gives no reason"
	if (!(reason in names)) reasons[++count] = reason
	if (!seen[reason, name]++) names[reason] = names[reason] " " name
}

FILENAME ~ /\.skipped$/ {
	part = FILENAME
	gsub(/.*\/|\.skipped$/, "", part)
	add(part, $0)
}

# The reason is the last message of the test.
/"Output":" +[^ ]+\.go:[0-9]+: / { said[member("Package"), member("Test")] = member("Output") }

/"Action":"skip".*"Test":/ {
	test = member("Test")
	sub(/\/.*/, "/...", test)
	add(substr(member("Package"), length("shardstream/") + 1) "." test, said[member("Package"), member("Test")])
}

/"Action":"pass".*"Test":/ { passed++ }
/"Action":"fail".*"Test":/ { failed++ }

END {
	if (count) print "\nSkipped, and why:"
	for (i = 1; i <= count; i++) print "  " reasons[i] "\n     " names[reasons[i]]
	if (status) print "\nSome tests failed. Search the output above for \"=== FAIL\" and \"***\"."
	if (status && !failed) failed = 1 # a build, or a suite that is not written in Go
	printf "\n%d passed, %d failed, %d skipped\n", passed, failed, skipped
}
