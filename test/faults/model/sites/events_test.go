package sites

import (
	"fmt"

	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
)

// This file has the actions of producers and disasters.

func createStreams(w *world, s *observedSite) {
	for _, name := range streamNames {
		proctest.CreateStream(w.t, s.Client(), name, 1+w.details.Int32N(2))
	}
	settings := []string{
		fmt.Sprint(limitCommand, sizeLimit), "stream protect " + meters, "stream protect " + orders, "stream encryption " + orders + " on",
	}
	for _, command := range settings {
		if oneIn(w.details, 2) && !w.run(s, command) {
			w.t.Fatalf("%s has failed", command)
		}
	}
	w.audit(result{})
	produce(w, s)
}

func produce(w *world, s *observedSite) {
	w.putFew(s)
	w.audit(result{})
}

// fill brings meters close to the size limit, whether or not that limit is set.
func fill(w *world, s *observedSite) {
	if s.acceptsPuts(meters) {
		w.put(s.live[meters], recordsWithinLimit-recordsPerPut-len(s.live[meters].readable))
		w.audit(result{})
	}
}

// overfill exceeds the size limit. It lets the mirror catch up in between, so that the mirror misses no record.
func overfill(w *world, s *observedSite) {
	fill(w, s)
	if s.acceptsPuts(meters) {
		w.put(s.live[meters], recordsWithinLimit/4)
		w.audit(result{})
	}
}

// lose kills a site just after a put, which the other site has probably not copied. At most one site is lost at a time.
func lose(w *world, s *observedSite) {
	if s.isLost {
		return
	}
	bringBack(w, s.peer)
	w.putFew(s)
	w.begin("%s is lost", s.name)
	s.kill()
	w.audit(result{})
}

func bringBack(w *world, s *observedSite) {
	if s.isLost {
		w.begin("%s returns with %d streams", s.name, len(s.live))
		s.start()
		w.audit(result{})
	}
}

// rebuild brings a lost site back with empty disks.
func rebuild(w *world, s *observedSite) {
	if s.isLost && len(s.peer.live) > 0 {
		s.wipe()
	}
	bringBack(w, s)
}

func (w *world) putFew(s *observedSite) {
	for _, to := range s.writable() {
		w.put(to, 5+w.details.IntN(10))
	}
}

func (w *world) put(to *stream, count int) {
	if count <= 0 || to.isLockedOut() {
		return
	}
	w.begin("%s: put %d records into %s, from id %d", to.site.name, count, to.Name, w.lastID+1)
	added := recordSet{}
	for len(added) < count {
		var batch []types.PutRecordsRequestEntry
		for range min(recordsPerPut, count-len(added)) {
			w.lastID++
			added[w.lastID] = true
			batch = append(batch, types.PutRecordsRequestEntry{Data: w.lastID.data(), PartitionKey: new(fmt.Sprint(w.lastID % 10))})
		}
		proctest.Put(w.t, to.site.Client(), to.Name, batch...)
	}
	to.expect(added)
}
