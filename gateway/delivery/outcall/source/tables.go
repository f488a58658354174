package source

import (
	"context"
	"encoding/json"
	"fmt"

	"shardstream/gateway/api/leases/dynamodb"
	"shardstream/gateway/delivery/mirrors/redact"
	"shardstream/gateway/delivery/outcall"
	"shardstream/internal/leasestore"
	pb "shardstream/proto/shardstream/v1"
)

// maxTableBytes bounds the JSON of a table. A lease of the KCL has about 600 bytes.
const maxTableBytes = 32 << 20

// asRequest parses parts of an answer as the lease store's API would, so that a copy has only what a client could store.
func asRequest(op string, in map[string]any) (*pb.LeaseRequest, error) {
	body, _ := json.Marshal(in) // the values are decoded JSON
	r, failure := dynamodb.Parse(op, body, "")
	if failure != nil {
		return nil, &Error{Text: "the lease store can't hold the table", Quote: outcall.Quote(failure.Message)}
	}
	return r.Lease, nil
}

// Table returns a table's name, key and global indexes.
func (s *Server) Table(ctx context.Context, name string) (*pb.Table, error) {
	var out struct {
		Table struct {
			AttributeDefinitions, KeySchema json.RawMessage
			GlobalSecondaryIndexes          []struct{ IndexName, KeySchema, Projection json.RawMessage }
		}
	}
	if err := s.call(ctx, request{api: tablesAPI, op: "DescribeTable", about: "table " + name, in: map[string]any{"TableName": name}}, &out); err != nil {
		return nil, err
	}
	in := map[string]any{"TableName": name, "AttributeDefinitions": out.Table.AttributeDefinitions, "KeySchema": out.Table.KeySchema, "BillingMode": "PAY_PER_REQUEST"}
	if len(out.Table.GlobalSecondaryIndexes) > 0 {
		in["GlobalSecondaryIndexes"] = out.Table.GlobalSecondaryIndexes
	}
	r, err := asRequest("CreateTable", in)
	return r.GetCreateTable(), err
}

// Items scans a table with consistent reads.
func (s *Server) Items(ctx context.Context, table string) (items []*pb.Item, _ error) {
	in, size := map[string]any{"TableName": table, "ConsistentRead": true}, 0
	for {
		var out struct {
			Items            []json.RawMessage
			LastEvaluatedKey map[string]json.RawMessage
		}
		r := request{api: tablesAPI, op: "Scan", about: "table " + table, in: in}
		if err := s.call(ctx, r, &out); err != nil {
			return nil, err
		}
		if out.Items == nil { // a response without the field must not count as an empty table
			return nil, r.misfit()
		}
		for _, item := range out.Items {
			put, err := asRequest("PutItem", map[string]any{"TableName": table, "Item": item})
			if err != nil {
				return nil, err
			}
			items, size = append(items, put.GetWrite().GetWrites()[0].Item), size+len(item)
		}
		// Each page counts 1 KiB extra, so that an endless series of empty pages reaches maxTableBytes too.
		in["ExclusiveStartKey"], size = out.LastEvaluatedKey, size+1024
		switch {
		case len(items) > leasestore.DefaultLimits.TableItems || size > maxTableBytes:
			return nil, redact.Public(fmt.Errorf("the table is too large for a lease table: it has more than %d items or %d MiB",
				leasestore.DefaultLimits.TableItems, maxTableBytes>>20))
		case len(out.LastEvaluatedKey) == 0:
			return items, nil
		}
	}
}
