package leasestore

import (
	"cmp"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// plan is a write that is evaluated but not yet applied. If next == old, it changes nothing.
type plan struct {
	*pb.WriteItem
	table     *table
	key       string
	updated   []*pb.Path
	old, next *row
	returned  []byte
	failure   *pb.LeaseFailure
}

// write runs the writes of one call, all or none. It first evaluates each into a plan, and applies the plans only if all pass.
func (s *Store) write(c *call, w *pb.WriteItems, nowMs int64, out *pb.LeaseResponse) ([]*pb.LeaseChange, *pb.LeaseFailure) {
	if n := len(w.GetWrites()); n == 0 || n > maxWrites {
		return nil, malformed("list of writes")
	}
	for _, write := range w.Writes {
		if f := c.checkWrite(write); f != nil {
			return nil, f
		}
	}
	token, repeat, f := s.newToken(w, nowMs)
	if repeat || f != nil {
		return nil, f
	}
	plans, f := s.locateAll(w)
	if f != nil {
		return nil, f
	}
	for i, p := range plans {
		if slices.ContainsFunc(plans[:i], func(q *plan) bool { return q.table == p.table && q.key == p.key }) {
			if w.Transaction {
				return nil, invalid("Transaction request cannot include multiple operations on one item")
			}
			return nil, invalid("Provided list of item keys contains duplicates")
		}
		p.failure = c.evaluate(p, nowMs)
		if f := c.overspent(); f != nil {
			return nil, f
		}
		c.bytes += len(p.returned) + len(p.failure.GetItem())
		if c.bytes > maxCallBytes {
			return nil, exceeded(codeInvalid, "%d bytes of items in one call", maxCallBytes)
		}
	}
	if f := cmp.Or(refusal(plans, w.Transaction), s.admitPlans(plans)); f != nil {
		return nil, f
	}

	// Nothing below can fail (L1).
	changes := s.expireTokens(nowMs)
	for _, p := range plans {
		if len(p.returned) > 0 {
			out.Items = append(out.Items, p.returned)
		}
		switch p.next {
		case p.old:
			continue
		case nil:
			changes = append(changes, deletion(p.table, p.Item))
		default:
			changes = append(changes, itemChange(p.table, p.next))
		}
		s.used = s.used.plus(p.table.replace(p.old, p.next))
	}
	if token != nil {
		s.putToken(token)
		changes = append(changes, tokenChange(token))
	}
	return changes, nil
}

// locateAll returns a plan for each write. In a transaction, a key that does not fit its schema cancels the transaction, with a
// reason for each write. Only the first such key is reported there, so later ones get an empty plan. Every other fault fails the
// request as a whole.
func (s *Store) locateAll(w *pb.WriteItems) ([]*plan, *pb.LeaseFailure) {
	plans, canceled := make([]*plan, len(w.Writes)), false
	for i, write := range w.Writes {
		p, f := s.locate(write)
		switch {
		case f == nil:
		case !w.Transaction || f.GetKeyMismatch() == noMismatch:
			return nil, f
		case canceled:
			p = new(plan)
		default:
			p, canceled = &plan{failure: f}, true
		}
		plans[i] = p
	}
	return plans, refusal(plans, w.Transaction)
}

// locate finds the item of a write, and checks the write against the table's schema.
func (s *Store) locate(w *pb.WriteItem) (*plan, *pb.LeaseFailure) {
	t := s.tables[w.Table]
	if t == nil {
		return nil, notFound()
	}
	key, f := t.key(w.Item, w.Kind == pb.WriteItem_KIND_PUT)
	if f != nil {
		return nil, f
	}
	old := t.find(key)
	p := &plan{WriteItem: w, table: t, key: key, old: old, next: old}
	if w.Kind == pb.WriteItem_KIND_PUT && Size(w.Item) > maxItemSize {
		return nil, invalid("Item size has exceeded the maximum allowed size")
	}
	for _, u := range w.Updates {
		if name := u.Path.Steps[0].Name; t.indexes[0].keyNames[name] {
			return nil, invalid(badParameter+"Cannot update attribute %s. This attribute is part of the key", name)
		}
		p.updated = append(p.updated, u.Path)
	}
	slices.SortFunc(p.updated, comparePaths)
	return p, cmp.Or(t.checkKeyPaths(p.updated), t.checkIndexKeys(w, func(name string) *pb.Value { return statedValue(w, name) }))
}

// evaluate sets p.next and p.returned.
func (c *call) evaluate(p *plan, nowMs int64) (f *pb.LeaseFailure) {
	var old, next *pb.Item
	var oldData []byte
	if p.old != nil {
		oldData = p.old.data
		if p.Condition != nil || p.Kind == pb.WriteItem_KIND_UPDATE {
			c.spend(p.old.weight)
			old = decode(oldData)
		}
	}
	if !c.holds(p.Condition, asMap(old)) {
		f = fail(codeCondition, "The conditional request failed")
		if p.OldOnFailure {
			f.Item = oldData
		}
		return f
	}
	switch p.Kind {
	case pb.WriteItem_KIND_DELETE:
		p.next = nil
	case pb.WriteItem_KIND_PUT:
		next = p.Item
	case pb.WriteItem_KIND_UPDATE:
		if next, f = c.updatedItem(p, old); f != nil {
			return f
		}
	}
	if next != nil {
		p.next = p.table.newRow(p.key, next, encode(next), nowMs)
		c.bytes += len(p.next.data)
		if p.next.size > maxItemSize {
			return invalid("Item size to update has exceeded the maximum allowed size")
		}
		if len(p.next.data) > maxEncodedItem || p.next.weight > maxItemWeight {
			return exceeded(codeInvalid, "%d encoded bytes and about %d values in an item", maxEncodedItem, maxItemWeight/valueWork)
		}
	}
	switch p.Returns {
	case pb.WriteItem_RETURN_ALL_OLD:
		p.returned = oldData
	case pb.WriteItem_RETURN_ALL_NEW:
		p.returned = encode(next)
	case pb.WriteItem_RETURN_UPDATED_OLD:
		p.returned = encodeParts(old, p.updated)
	case pb.WriteItem_RETURN_UPDATED_NEW:
		p.returned = encodeParts(next, p.updated)
	}
	return nil
}

// updatedItem applies an update's actions to an item, or to its key if it does not exist yet.
func (c *call) updatedItem(p *plan, old *pb.Item) (*pb.Item, *pb.LeaseFailure) {
	actions := slices.Clone(p.Updates)
	slices.SortFunc(actions, func(a, b *pb.ItemUpdate) int { return comparePaths(a.Path, b.Path) })
	item := asMap(cmp.Or(old, p.Item))
	next, f := c.update(item, item, actions, 0)
	if f != nil {
		return nil, f
	}
	// Check only the index keys that the update changes. An item that is older than an index may have an invalid key for that
	// index, and must stay writable.
	changed := func(name string) *pb.Value {
		if v := Get(next.Map, name); !equal(v, Get(old, name)) {
			return v
		}
		return nil
	}
	// Check the whole item again, because a valid value at a valid path can be nested too deeply.
	return next.Map, cmp.Or(c.checkItem(next.Map, 0), p.table.checkIndexKeys(p.WriteItem, changed))
}

// refusal returns the failure of the call, if any write has failed.
func refusal(plans []*plan, transaction bool) *pb.LeaseFailure {
	i := slices.IndexFunc(plans, func(p *plan) bool { return p.failure != nil })
	if i < 0 {
		return nil
	}
	if !transaction {
		return plans[i].failure
	}
	var codes []string
	var reasons []*pb.LeaseFailure
	for _, p := range plans {
		reason := &pb.LeaseFailure{Code: "None", Message: p.failure.GetMessage(), Item: p.failure.GetItem()}
		switch p.failure.GetCode() {
		case codeCondition:
			reason.Code = "ConditionalCheckFailed"
		case codeInvalid:
			reason.Code = "ValidationError"
		}
		codes, reasons = append(codes, reason.Code), append(reasons, reason)
	}
	f := fail("TransactionCanceledException", "Transaction cancelled, please refer cancellation reasons for specific reasons [%s]", strings.Join(codes, ", "))
	f.Reasons = reasons
	return f
}

// admitPlans checks the growth of the tables and of the store against their limits.
func (s *Store) admitPlans(plans []*plan) *pb.LeaseFailure {
	var total usage
	byTable, small := map[*table]usage{}, true
	for _, p := range plans {
		growth := p.next.usage().minus(p.old.usage())
		total = total.plus(growth)
		byTable[p.table] = byTable[p.table].plus(growth)
		small = small && growth.bytes <= smallGrowth // never true for a new item, which costs minItemCost
	}
	for _, p := range plans {
		if f := s.admit(p.table.def.Name, p.table.used, byTable[p.table], total, small); f != nil {
			return f
		}
	}
	return nil
}
