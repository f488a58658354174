package leasestore

import (
	"fmt"

	pb "shardstream/proto/shardstream/v1"
)

// Limits bounds a store. Bytes are an upper estimate of live memory. Apply ignores the limits.
type Limits struct {
	Tables     int
	Indexes    int // of one table
	Tags       int // of one table
	TableItems int
	Items      int
	TableBytes int64
	Bytes      int64
	Tokens     int
	Work       int // of one call: the bytes that it touches, plus valueWork for each value
}

// DefaultLimits has room for 100,000 leases.
var DefaultLimits = Limits{
	Tables: 1000, Indexes: 4, Tags: 50, Tokens: 50_000, Work: 32 << 20,
	TableItems: 60_000, TableBytes: 128 << 20,
	Items: 100_000, Bytes: 256 << 20,
}

// OwnPrefix begins the names of the few tables that Shardstream keeps for itself. DynamoDB's API refuses such names.
// Only the limits of one table bind them, so clients can't take their room.
const OwnPrefix = "shardstream:"

// DynamoDB's own limits.
const (
	maxItemSize    = 400 << 10
	pageSize       = 1 << 20
	maxDepth       = 32
	maxWrites      = 100
	maxTokenLength = 36
	tokenLifeMs    = 10 * 60 * 1000
)

// maxKeyBytes has the limits of a hash key and of a range key.
var maxKeyBytes = [2]int{2048, 1024}

const (
	maxEncodedItem     = 512 << 10
	maxCallBytes       = 2 << 20 // of the encoded items that one call writes and returns
	maxDefinitionBytes = 32 << 10
	maxExpressionDepth = 512
	valueWork          = 256     // the work for one value, in addition to its bytes
	maxItemWeight      = 4 << 20 // far below Limits.Work, so that every item can be updated

	// Every item counts as at least minItemCost bytes. So a lease can still grow a little, and be renewed, when the store is
	// full.
	minItemCost = 2 << 10
	// For the same reason, a larger item or a definition may grow by smallGrowth bytes per write even at a limit. All such growth
	// together may exceed the limit by 1/reserveShare.
	smallGrowth  = 512
	reserveShare = 8

	// The memory of structs, and of tree nodes that are half full.
	rowOverhead   = 96
	entryOverhead = 144
	indexOverhead = 4 << 10
	tokenCost     = 384
)

// Resource is one limit of a store, and its use.
type Resource struct {
	Name        string
	Used, Limit int64
}

// Resources returns the limits that a store can fill. The limits of one table show the fullest table.
func (s *Store) Resources() []Resource {
	var most usage
	for _, t := range s.tables {
		most = usage{max(most.items, t.used.items), max(most.bytes, t.used.bytes)}
	}
	return []Resource{
		{"tables", int64(len(s.tables)), int64(s.limits.Tables)},
		{"items", int64(s.used.items), int64(s.limits.Items)},
		{"bytes", s.used.bytes, s.limits.Bytes},
		{"table_items", int64(most.items), int64(s.limits.TableItems)},
		{"table_bytes", most.bytes, s.limits.TableBytes},
	}
}

// usage is what a table or the store holds, or a change of that.
type usage struct {
	items int
	bytes int64
}

func (u usage) plus(v usage) usage { return usage{u.items + v.items, u.bytes + v.bytes} }

func (u usage) minus(v usage) usage { return usage{u.items - v.items, u.bytes - v.bytes} }

// admit refuses a growth beyond a limit. It admits what does not grow, even above the limit.
func (u usage) admit(growth, limit usage, useReserve bool, where string) *pb.LeaseFailure {
	room := limit.bytes - u.bytes
	if useReserve {
		room += limit.bytes / reserveShare
	}
	switch {
	case growth.items > max(0, limit.items-u.items):
		return exceeded(codeInvalid, "%d items %s", limit.items, where)
	case growth.bytes > max(0, room):
		return exceeded(codeInvalid, "%d bytes of memory %s", limit.bytes, where)
	}
	return nil
}

const (
	codeInvalid   = "ValidationException"
	codeLimit     = "LimitExceededException"
	codeNotFound  = "ResourceNotFoundException"
	codeCondition = "ConditionalCheckFailedException"

	badParameter = "One or more parameter values were invalid: "
	notValid     = "One or more parameter values are not valid. "
)

func fail(code, format string, args ...any) *pb.LeaseFailure {
	return &pb.LeaseFailure{Code: code, Message: fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) *pb.LeaseFailure { return fail(codeInvalid, format, args...) }

func exceeded(code, format string, args ...any) *pb.LeaseFailure {
	return fail(code, "This is Shardstream's lease store, not a general database. It allows at most %s", fmt.Sprintf(format, args...))
}

func malformed(what string) *pb.LeaseFailure {
	return invalid("The lease store received a malformed %s", what)
}

// call holds the budget of one request.
type call struct {
	work  int // what is left
	bytes int // of the items written and returned so far
}

// spend reports whether the budget covers more work. After the first false, results are meaningless
// and the caller must check overspent.
func (c *call) spend(work int) bool {
	c.work -= work
	return c.work >= 0
}

func (c *call) overspent() *pb.LeaseFailure {
	if c.work >= 0 {
		return nil
	}
	return exceeded(codeInvalid, "a fixed amount of work in one call; use smaller items or expressions")
}
