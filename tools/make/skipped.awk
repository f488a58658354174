# Prints what `make test` skipped, grouped by the reason. It reads the output of `go test -json`,
# and files PART.skipped with one reason on each line.

function member(name) {
	if (!match($0, "\"" name "\":\"([^\"\\\\]|\\\\.)*")) return ""
	return substr($0, RSTART + length(name) + 4, RLENGTH - length(name) - 4)
}

function add(name, reason) {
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

END {
	print (count ? "\nSkipped, and why:" : "\nNothing was skipped.")
	for (i = 1; i <= count; i++) print "  " reasons[i] "\n     " names[reasons[i]]
}
