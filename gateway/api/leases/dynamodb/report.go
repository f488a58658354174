package dynamodb

import (
	"cmp"

	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// These are the bytes of one capacity unit in DynamoDB.
const (
	readUnit  = 4 << 10
	writeUnit = 1 << 10
)

// reportInput has the members that only ask for a report.
type reportInput struct{ ReturnConsumedCapacity, ReturnItemCollectionMetrics *string }

// report checks and notes what the answer must report. The writes within a batch ask for nothing.
func (r *Request) report(in reportInput) {
	r.capacity = cmp.Or(enum("returnConsumedCapacity", in.ReturnConsumedCapacity, "INDEXES", "TOTAL", "NONE"), r.capacity)
	// DynamoDB reports these metrics only for tables with a local index.
	enum("returnItemCollectionMetrics", in.ReturnItemCollectionMetrics, "SIZE", "NONE")
}

type capacity struct{ CapacityUnits int }

type consumedCapacity struct {
	TableName string
	capacity
	Table                  *capacity           `json:",omitempty"`
	GlobalSecondaryIndexes map[string]capacity `json:",omitempty"`
}

// appendCapacity adds ConsumedCapacity to an open JSON object, if the request asks for it.
func (r *Request) appendCapacity(dst []byte, resp *pb.LeaseResponse) []byte {
	if r.capacity == "" || r.capacity == "NONE" {
		return dst
	}
	var all []consumedCapacity
	for _, table := range r.tables {
		used := capacity{r.units(table, resp)}
		c := consumedCapacity{TableName: table, capacity: used}
		if r.capacity == "INDEXES" {
			c.Table = &used
			if index := r.Lease.GetSearch().GetIndex(); index != "" {
				c.Table, c.GlobalSecondaryIndexes = &capacity{}, map[string]capacity{index: used}
			}
		}
		all = append(all, c)
	}
	if dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	dst = append(dst, `"ConsumedCapacity":`...)
	if r.op == "BatchWriteItem" || r.op == "TransactWriteItems" {
		return appendJSON(dst, all)
	}
	return appendJSON(dst, all[0])
}

// units estimates a request's capacity units in a table, from the items that it sends or gets. The store meters nothing.
func (r *Request) units(table string, resp *pb.LeaseResponse) (units int) {
	all := r.Lease.GetWrite()
	if all == nil {
		size := 0
		for _, encoded := range resp.Items {
			size += len(encoded)
		}
		return max(1, (size+readUnit-1)/readUnit)
	}
	for _, w := range all.Writes {
		if w.Table == table {
			units += (leasestore.Size(w.Item) + writeUnit - 1) / writeUnit
		}
	}
	if all.Transaction {
		return 2 * units // as DynamoDB charges for a transaction
	}
	return units
}
