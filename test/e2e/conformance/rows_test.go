package conformance

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/test/harness/form"
)

// row is a behaviour of the API and its test. A name that ends in ": NUMBER" is one of several tests of
// a row.
type row struct {
	name string
	test func(*caller)
}

// table groups rows that run on one node.
type table struct {
	node   *node
	serial bool    // one row at a time
	again  bool    // the rows are also in another table
	only   *format // nil: both formats
	rows   []row
}

func tables() []table {
	return []table{
		{node: plain, rows: slices.Concat(malformedRows(), wireRows, errorRows, modelRows(), addressRows, goneRows, streamRows,
			shardRows, scalingRows(), tagRows, recordRows, iteratorRows, consumerRows, queueRows, policyRows, settingsRows, subscribeRows)},
		{node: plain, rows: deliveryRows},
		{node: plain, rows: distributionRows},
		{node: plain, only: inJSON, rows: slices.Concat(jsonRows, typeRows())},
		{node: plain, only: inCBOR, rows: cborRows},
		{node: slow, rows: slices.Concat(stateRows, slowConsumerRows, slowQueueRows, slowChannelRows, slowSubscribeRows, transitionRows)},
		{node: plain, rows: dryRunRows},
		{node: delivering, rows: channelRows},
		{node: withRoles, serial: true, rows: roleRows},
		{node: secure, rows: transportRows},
		{node: metered, serial: true, rows: slices.Concat(meteredRows, meteredDryRunRows)},
		{node: limited, rows: limitedRows},
		{node: withCommitment, rows: withCommitmentRows},
		{node: guarded, rows: signatureRows()},
		{node: account, serial: true, rows: slices.Concat(accountRows, ledgerRows, commitmentRows)},
		{node: crowded, serial: true, rows: crowdedRows},
		{node: keyed, serial: true, rows: encryptionRows},
		{node: clocked, serial: true, rows: slices.Concat(clockRows, clockedQueueRows)},
		{node: slowClock, again: true, only: inJSON, rows: timeRows()},
		{node: fastClock, again: true, only: inJSON, rows: timeRows()},
	}
}

// timeRows returns the rows that depend on the clock: those with times and sequence numbers. With
// SHARDSTREAM_LONG, it returns more of the plain node's rows.
func timeRows() []row {
	if form.Long() {
		return slices.Concat(streamRows, shardRows, scalingRows(), recordRows, iteratorRows, consumerRows, subscribeRows)
	}
	return slices.DeleteFunc(slices.Concat(recordRows, iteratorRows, subscribeRows), func(r row) bool {
		return !strings.HasPrefix(r.name, "4.4") && !strings.HasPrefix(r.name, "5.") && !strings.Contains(r.name, "position")
	})
}

// TestRows runs all rows in all ways as TestRows/ROW/WAY. Rows that run one at a time, or on a second
// node, are TestRows/NODE/ROW/WAY.
func TestRows(t *testing.T) {
	for _, table := range tables() {
		if elsewhere != "" && table.node != plain {
			continue // the row needs a special node
		}
		if !table.serial && !table.again {
			table.run(t)
			continue
		}
		t.Run(table.node.name, func(t *testing.T) {
			// To exceed a shard's rate on a busy machine, a row must not compete with other rows.
			if table.node != metered {
				t.Parallel()
			}
			table.run(t)
		})
	}
}

var unfit = regexp.MustCompile(`[^a-zA-Z0-9_.-]+`)

func (t table) run(parent *testing.T) {
	for _, row := range t.rows {
		for _, w := range ways {
			if t.only != nil && t.only != w.format {
				continue
			}
			parent.Run(row.name+"/"+w.name, func(one *testing.T) {
				if !t.serial {
					one.Parallel()
				}
				// A stream name has at most 128 letters, digits, "_", "." and "-".
				name := strings.Trim(unfit.ReplaceAllString(row.name, "-"), "-")
				row.test(newCaller(one, t.node, w, name[:min(len(name), 100)]+"."+w.name))
			})
		}
	}
}
