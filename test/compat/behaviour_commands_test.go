package compat

import (
	"strings"
)

// commandLines run in this order, with three lines on stdin. "| head -1" compares only the first line, because the
// others have measurements or advice. "| true" compares only the exit status.
const commandLines = `stream create orders --shards 2
stream create orders --shards 2
stream create bad/name
stream create zero --shards 0
stream retention orders 48h
stream retention orders 72h --json
stream retention orders
stream retention orders 30m
stream tag orders team=shop
stream tags orders
stream tags orders --json
stream record-size orders 2MiB
stream scale orders 4
stream scale orders 100
stream protect orders
stream delete orders --yes
stream unprotect orders
stream describe absent
stream describe orders | head -1
stream list | head -1
put orders --key k --json
put orders --key k --quiet
put absent
put orders missing.txt
put orders --format xml
put orders --columns a,b
put orders --key k --key-field 1
tail orders --from trim-horizon --no-follow
tail orders --from trim-horizon --no-follow --json
tail orders --from trim-horizon -n 2
tail orders --last 1 --no-follow
tail orders --from nonsense
tail absent --no-follow
search orders two
search orders --regexp (
search absent x
queue create jobs work --create-stream --from trim-horizon | true
put work --key k --quiet
work jobs --until-empty true
queue receive jobs --wait 1s
queue dead-letters jobs
queue receive absent
queue delete jobs --yes
queue create more work | true
queue delete more
mapping create absent orders
mapping list --json
channel list --json
consumers describe absent
cluster status | head -1
cluster drain absent
backup backups | true
restore backups --dry-run | true
restore backups --backup absent
stream delete orders --yes | head -1
stream delete absent --yes
nonsense
version --nonsense`

func (tr *trial) runCommandLines(lines string) {
	for line := range strings.SplitSeq(lines, "\n") {
		command, pipe, _ := strings.Cut(line, " | ")
		o := tr.execute(line, "one\ntwo\nthree\n", strings.Fields(command)...)
		switch pipe {
		case "head -1":
			first, _, _ := strings.Cut(o.stdout, "\n")
			o.stdout = strings.Join(strings.Fields(first), " ") // the other lines set the width of columns
		case "true":
			o.stdout = ""
		}
		tr.seen = append(tr.seen, o)
	}
}
