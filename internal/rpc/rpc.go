// Package rpc is the contract of gRPC calls to brokers: headers, sizes, the kinds of errors, and a codec.
package rpc

import "shardstream/stream"

const (
	// ClusterHeader carries the id of the cluster that a gateway calls.
	ClusterHeader = "shardstream-cluster"

	// MaxReadBytes limits the result of one read of records, whatever the caller asks for.
	MaxReadBytes = 16 << 20
	// MaxMessage limits a gRPC message. It has room for a PutRecords of 10 MiB with headers,
	// and for a read of MaxReadBytes and one more batch.
	MaxMessage = MaxReadBytes + stream.MaxBatchSize + 1<<20
)
