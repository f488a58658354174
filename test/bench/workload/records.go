package workload

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"

	"shardstream/internal/bench/client"
)

// FullBatch is the largest number of records in a PutRecords request.
const FullBatch = 500

// Records holds the data that a load sends in turn. With at least FullBatch distinct records, no call has one twice,
// which would flatter compression.
type Records [][]byte

func (r Records) at(serial uint64) []byte { return r[serial%uint64(len(r))] }

// MeanSize returns the mean size of a record in bytes.
func (r Records) MeanSize() float64 {
	sum := 0
	for _, record := range r {
		sum += len(record)
	}
	return float64(sum) / float64(len(r))
}

// Random returns incompressible records.
func Random(size int) Records {
	records := make(Records, 8*FullBatch)
	for i := range records {
		records[i] = make([]byte, size)
		client.Fill(records[i], rand.Uint64())
	}
	return records
}

// ReadFeatures returns the distinct features of a GeoJSON file, without white space.
func ReadFeatures(file string) (features Records, err error) {
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var collection struct{ Features []json.RawMessage }
	if err := json.Unmarshal(content, &collection); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	seen := make(map[string]bool)
	for _, feature := range collection.Features {
		var compact bytes.Buffer
		_ = json.Compact(&compact, feature) // Unmarshal has checked it
		if !seen[compact.String()] {
			features, seen[compact.String()] = append(features, compact.Bytes()), true
		}
	}
	if len(features) < FullBatch {
		return nil, fmt.Errorf("%s has %d distinct features, but a request needs %d", file, len(features), FullBatch)
	}
	return features, nil
}

// Aggregates joins consecutive records, as the KPL does. The results have evenly spread sizes in a random order.
func (r Records) Aggregates(smallest, largest int) Records {
	aggregates := make(Records, FullBatch)
	var serial uint64
	for i, rank := range rand.Perm(len(aggregates)) {
		size := smallest + (largest-smallest)*rank/(len(aggregates)-1)
		for len(aggregates[i]) < size {
			aggregates[i] = append(aggregates[i], r.at(serial)...)
			serial++
		}
		aggregates[i] = aggregates[i][:size]
	}
	return aggregates
}
