package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// This file corrects the model where the service behaves differently.

// maxShards is the bound on shard counts that the service checks and the model
// leaves out.
const maxShards = 100000

// printedEnums lists enum values in the order in which the service prints them, if that order is
// known to differ from the model's.
var printedEnums = map[string][]string{
	"ShardIteratorType": {"AFTER_SEQUENCE_NUMBER", "LATEST", "AT_TIMESTAMP", "AT_SEQUENCE_NUMBER", "TRIM_HORIZON"},
	"StreamMode":        {"ON_DEMAND", "PROVISIONED"},
}

// printedOrders lists members in the order in which the service reports their constraint errors.
// Members that a list leaves out follow in the model's order. The order inside a PutRecords entry is
// that of PutRecord.
var printedOrders = map[string][]string{
	"CreateStreamInput":      {"ShardCount", "StreamName"},
	"GetShardIteratorInput":  {"ShardId", "ShardIteratorType", "StartingSequenceNumber", "StreamName"},
	"PutRecordInput":         {"SequenceNumberForOrdering", "PartitionKey", "ExplicitHashKey", "Data", "StreamName"},
	"PutRecordsRequestEntry": {"PartitionKey", "ExplicitHashKey", "Data"},
	"SplitShardInput":        {"NewStartingHashKey", "StreamName", "ShardToSplit"},
}

// leftOut lists the operations and members that Shardstream does not serve yet.
var leftOut []string

func (m *model) leaveOut() {
	maps.DeleteFunc(m.Operations, func(name string, _ operation) bool { return slices.Contains(leftOut, name) })
	for _, s := range m.Shapes {
		s.Members = slices.DeleteFunc(s.Members, func(mem member) bool { return slices.Contains(leftOut, mem.name) })
	}
	// The partition key is optional only on AUTO streams; see kinesis.ValidateKeyless.
	for _, name := range []string{"PutRecordInput", "PutRecordsRequestEntry"} {
		m.Shapes[name].Required = append(m.Shapes[name].Required, "PartitionKey")
	}
}

func (m *model) override() error {
	m.leaveOut()
	for name, values := range printedEnums {
		s := m.Shapes[name]
		a, b := slices.Clone(s.Enum), slices.Clone(values)
		slices.Sort(a)
		slices.Sort(b)
		if !slices.Equal(a, b) {
			return fmt.Errorf("the values of %s have changed: %v", name, s.Enum)
		}
		s.Enum = values
	}

	// Recorded errors of the service print these patterns without anchors.
	for _, name := range []string{"HashKey", "SequenceNumber"} {
		s := m.Shapes[name]
		s.Pattern = strings.TrimSuffix(strings.TrimPrefix(s.Pattern, "^("), ")$")
	}

	// The service limits the shard count of CreateStream and UpdateShardCount.
	bounded := *m.Shapes["PositiveIntegerObject"]
	bounded.Max = new(int64(maxShards))
	m.Shapes["ShardCount"] = &bounded
	for input, name := range map[string]string{"CreateStreamInput": "ShardCount", "UpdateShardCountInput": "TargetShardCount"} {
		s := m.Shapes[input]
		i := slices.IndexFunc(s.Members, func(mem member) bool { return mem.name == name })
		if i < 0 {
			return fmt.Errorf("%s has no %s", input, name)
		}
		s.Members[i].shape = "ShardCount"
	}

	// The last event of a closed shard has no continuation.
	event := m.Shapes["SubscribeToShardEvent"]
	event.Required = slices.DeleteFunc(event.Required, func(r string) bool { return r == "ContinuationSequenceNumber" })

	// The event stream follows the output in separate frames.
	out := m.Shapes["SubscribeToShardOutput"]
	out.Members, out.Required = nil, nil
	return nil
}

// checkOrder returns the indexes of a structure's members in validation order, or nil if the model's
// order applies.
func checkOrder(name string, s *shape) []int {
	known := printedOrders[name]
	if known == nil {
		return nil
	}
	var order []int
	for _, k := range known {
		i := slices.IndexFunc(s.Members, func(mem member) bool { return mem.name == k })
		if i < 0 {
			panic(name + " has no " + k)
		}
		order = append(order, i)
	}
	for i := range s.Members {
		if !slices.Contains(order, i) {
			order = append(order, i)
		}
	}
	return order
}
