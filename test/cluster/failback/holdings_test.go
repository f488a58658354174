package failback

import (
	"cmp"
	"fmt"
	"strings"

	"shardstream/gateway/delivery/outcall/source"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// holdings are the records and checkpoints of a site.
type holdings struct {
	records     map[history.Read]bool
	checkpoints map[string]string // sequence numbers, by consumer and shard
}

// covers returns an error if a record of an earlier time is missing, or if a checkpoint is missing or has moved back.
func (h holdings) covers(earlier holdings) error {
	for r := range earlier.records {
		if !h.records[r] {
			return fmt.Errorf("the record %s at %v is missing", r.Value, r.Place)
		}
	}
	for key, number := range earlier.checkpoints {
		if history.Compare(h.checkpoints[key], number) < 0 {
			return fmt.Errorf("the checkpoint of %s was %s, and is %q", key, number, h.checkpoints[key])
		}
	}
	return nil
}

// awaitHoldings waits until a site has at least its earlier holdings, and returns what it has.
func (w *world) awaitHoldings(s *securedSite, earlier holdings) (h holdings) {
	w.t.Helper()
	proctest.Eventually(w.t, func() error {
		h = holdings{map[history.Read]bool{}, map[string]string{}}
		err := h.addTables(s)
		for _, st := range w.streams {
			err = cmp.Or(err, h.addStream(s, st.name))
		}
		if err = cmp.Or(err, h.covers(earlier)); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
		return nil
	})
	return h
}

// awaitMappingCheckpoints waits until the mappings have checkpointed the records of a phase. The handler counts a record
// before it responds, so a site that is killed earlier rightly delivers the record again.
func (w *world) awaitMappingCheckpoints(s *securedSite, p phase) {
	w.t.Helper()
	proctest.Eventually(w.t, func() error {
		h := w.awaitHoldings(s, holdings{})
		for read := range h.records {
			for _, r := range recordsIn(read.Value) {
				checkpoint := h.checkpoints[checkpointKey(string(byMapping), r.Stream, read.ShardID)]
				if r.Consumer == byMapping && r.Phase == p && r.isDue() && history.Compare(checkpoint, read.SequenceNumber) < 0 {
					return fmt.Errorf("the mapping has not checkpointed %+v", r)
				}
			}
		}
		return nil
	})
}

func checkpointKey(kind, stream, shard string) string { return kind + " of " + stream + " in " + shard }

// addStream adds a stream's records, and the last record that each of its mappings, queues and channels has finished.
func (h holdings) addStream(s *securedSite, name string) error {
	reads, err := history.ReadAll(s.t.Context(), s.Client(), name)
	if proctest.Code(err) == "ResourceNotFoundException" {
		return nil
	}
	var inventory source.Inventory
	err = cmp.Or(err, s.getConsole("streams/"+name+"/inventory", &inventory))
	for _, r := range reads {
		h.records[r] = true
		for _, d := range inventory.Deliveries {
			for _, p := range d.Positions {
				if r.ShardID == fmt.Sprintf("shardId-%012d", p.Shard) && history.Compare(r.SequenceNumber, p.After) <= 0 {
					h.checkpoints[checkpointKey(d.Kind, name, r.ShardID)] = r.SequenceNumber
				}
			}
		}
	}
	return err
}

// addTables adds the checkpoints of the lease tables.
func (h holdings) addTables(s *securedSite) error {
	var list struct{ TableNames []string }
	err := s.callDynamoDB("ListTables", object{}, &list)
	for _, table := range list.TableNames {
		if strings.Contains(table, ".restored-") { // applications do not read it
			continue
		}
		var scan struct{ Items []item }
		err = cmp.Or(err, s.callDynamoDB("Scan", object{"TableName": table}, &scan))
		for _, it := range scan.Items {
			h.checkpoints[table+" "+it["leaseKey"].S+it["metadataKey"].S] = it["checkpoint"].S + it["metadataValue"].S
		}
	}
	return err
}
