package metadata

import (
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// LedgerName returns the name of the internal stream that stores a queue's state. Clients can't
// create or address a stream with a slash in its name.
func LedgerName(queueID string) string { return "queue/" + queueID }

// QueueID returns the id of the queue that has this ledger.
func QueueID(ledger *pb.Stream) string { return strings.TrimPrefix(ledger.GetName(), LedgerName("")) }

// IsLedger reports whether s is an internal stream: the ledger of a queue or of the lease store.
func IsLedger(s *pb.Stream) bool { return s.GetQueue() != nil || s.GetLeaseStore() }

// IsQueue reports whether s is the ledger of a queue.
func IsQueue(s *pb.Stream) bool { return IsLedger(s) && !s.GetLeaseStore() }
