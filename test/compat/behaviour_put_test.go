package compat

import (
	"fmt"
	"slices"
	"strings"

	"shardstream/test/harness/form"
)

// putFiles loads generated files, each into its own stream.
func (tr *trial) putFiles() {
	for range form.Size(2, 20) {
		rows, sum := tr.metrics()
		table, total := "metric,value\n"+rows, fmt.Sprintf("%s,%d\n", tr.pick("total", "Total", "sum", "Subtotal"), sum)
		tr.putFile("put: a complete total row, with named columns", tr.saved(table+total), "--key-column metric")
		tr.putFile("put: a complete total row, with named columns", tr.saved(table+total), "--format csv --key-field 1")
		tr.putFile("put: a complete total row, with named columns", tr.saved(rows+total), "--format csv --columns metric,value")
		tr.putFile("put: a total row, without named columns", tr.saved(table+total), "--format csv")
		tr.putFile("put: a total or a note after a blank line", tr.saved(table+"\n"+tr.pick(total, "Source: ERP\n")), "--key-column metric")
		tr.putFile("put: a title above the header", tr.saved("Sales report\n"+table), "--key-column metric")
		tr.putFile("put: a skipped title", tr.saved("Sales report\n"+table), "--key-column metric --skip-lines 1")
		tr.putFile("put: a total that does not add up", tr.saved(table+"Total,1\n"), "--format csv")
		tr.putFile("put: a bad row", tr.saved(table+tr.pick("a,1,2\n", ",3\n", "\"open,4\n")+rows), "--key-column metric")
		tr.putFile("put: a missing column", table, "--key-column absent")
		for _, flags := range []string{"", "--format csv", "--key-column name", "--format csv --skip-lines 0", "--format csv --key-field 1"} {
			tr.putFile("put: a clean table", tr.saved(tr.cleanTable()), flags)
		}

		documents := []string{tr.document(1), tr.document(2), tr.document(3)}
		array := "[\n  " + strings.Join(documents, ",\n  ") + "\n]\n"
		tr.putFile("put: JSON lines", strings.Join(documents, tr.pick("\n", "\r\n", "\n\n")), tr.pick("", "--key-json id", "--format json"))
		tr.putFile("put: a JSON array", array, tr.pick("--key-json id", "--format json", "--format lines"))
		tr.putFile("put: broken JSON", documents[0]+"\n{\"id\":\n"+documents[1], tr.pick("", "--key-json id"))
		tr.putFile("put: indented JSON without --format", array, "")
		for _, flags := range []string{"", "--key-field 2", `--key-regexp user=(\w+)`, "--partition-key k"} {
			tr.putFile("put: a log", tr.log(), flags)
		}
	}
	tr.putFile("put: a header whose first two columns have no names", ",,state\neu,web,up\neu,db,down\nus,web,up\n", "--format csv")
}

func (tr *trial) putFile(kind, content, flags string) {
	stream := fmt.Sprint("file-", len(tr.seen))
	tr.change(tr.t, "CreateStream", stream, m{"ShardCount": 1})
	tr.writeFile("input", content)
	o := tr.execute(kind, content, append([]string{"put", stream, tr.pick("input", "-"), "--json"}, strings.Fields(flags)...)...)
	o.input += fmt.Sprintf(" with %q", content)
	records := tr.records(tr.t, stream)
	keys := make(map[string]string) // by record, because a key can contain "=" itself
	for i, data := range dataOf(tr.t, records) {
		key := text(records[i], "PartitionKey")
		keys[key+"="+data] = key
		o.records = append(o.records, key+"="+data)
	}
	slices.SortStableFunc(o.records, func(a, b string) int { return strings.Compare(keys[a], keys[b]) }) // only a key has an order
	tr.seen = append(tr.seen, o)
	tr.call(tr.t, kinesis+"DeleteStream", m{"StreamName": stream})
}

// saved returns a table as some program would save it.
func (tr *trial) saved(table string) string {
	return tr.pick("", "", "\ufeff") + strings.NewReplacer(",", tr.pick(",", ";", "\t", "|"), "\n", tr.pick("\n", "\r\n")).Replace(table)
}

func (tr *trial) metrics() (rows string, sum int) {
	for range 2 + tr.random.IntN(4) {
		value := 1 + tr.random.IntN(99)
		rows += fmt.Sprintf("%s,%d\n", tr.pick("passed", "failed", "skipped", "Größe"), value)
		sum += value
	}
	return rows, sum
}

// cleanTable returns a header and rows of data, whose words resemble those of titles and footers.
func (tr *trial) cleanTable() string {
	table, more := "name", tr.random.IntN(4)
	for range more {
		table += "," + tr.pick("id", "2025", "Sales 2025", "Total", "Created by", "# of items")
	}
	for range 1 + tr.random.IntN(6) {
		table += "\n" + tr.pick("Acme", "Zoë", "Page 2", "Note: call", "March 2026", "Total Energies", "Annual report")
		for range more {
			table += "," + tr.pick("", "7", "007", "1.10", "2026-03-01", "n/a", `"Smith, Ann"`, "\"two\nlines\"", `"5"" disk"`)
		}
	}
	return table + tr.pick("", "\n")
}

func (tr *trial) log() (lines string) {
	for range 1 + tr.random.IntN(6) {
		lines += tr.pick("[INFO] user=ann ready", "WARN user=bob a,b,c", "", "\tat main.go:7", `{"cut":`, "caf\xe9 au lait") + tr.pick("\n", "\r\n")
	}
	return lines
}
