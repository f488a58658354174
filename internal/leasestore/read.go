package leasestore

import (
	"cmp"
	"slices"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// This file runs GetItem, Scan and Query. Each index is a B-tree, in which a query or a segment of a scan is one contiguous
// span of sort keys.

// encodeParts encodes the parts of an item that a projection selects.
func encodeParts(item *pb.Item, sorted []*pb.Path) []byte {
	return encode(project(asMap(item), sorted, 0).GetMap())
}

func (s *Store) get(c *call, g *pb.GetItem, out *pb.LeaseResponse) *pb.LeaseFailure {
	t := s.tables[g.GetTable()]
	if t == nil {
		return notFound()
	}
	if f := cmp.Or(c.checkItem(g.Key, 0), c.checkPaths(g.Projection...)); f != nil {
		return f
	}
	key, f := t.key(g.Key, false)
	if f := cmp.Or(f, t.checkKeyPaths(g.Projection)); f != nil {
		return f
	}
	if r := t.find(key); r != nil {
		out.Items = [][]byte{r.data}
		if len(g.Projection) > 0 {
			out.Items[0] = encodeParts(decode(r.data), sortedPaths(g.Projection))
		}
	}
	return nil
}

// span holds the sort keys k with from <= k < to.
type span struct{ from, to string }

func (s span) has(key string) bool { return s.from <= key && key < s.to }

// search returns one page of a scan or a query.
func (s *Store) search(c *call, q *pb.SearchItems, out *pb.LeaseResponse) *pb.LeaseFailure {
	t := s.tables[q.GetTable()]
	if t == nil {
		return notFound()
	}
	if f := cmp.Or(c.checkCondition(q.KeyCondition), c.checkCondition(q.Filter), c.checkPaths(q.Projection...), c.checkItem(q.After, 0)); f != nil {
		return f
	}
	i := slices.IndexFunc(t.indexes, func(x *index) bool { return x.Name == q.Index })
	if i < 0 {
		return invalid("The table does not have the specified index: %s", q.Index)
	}
	x := t.indexes[i]
	if q.AllAttributes && !x.All {
		return invalid(badParameter+"Select type ALL_ATTRIBUTES is not supported for global secondary index %s because its projection type is not ALL", x.Name)
	}
	keys, f := x.span(q)
	if f == nil && q.After != nil {
		keys, f = t.resume(i, q, keys)
	}
	filtered := appendPaths(nil, q.Filter)
	if f := cmp.Or(f, t.checkKeyPaths(q.Projection), t.checkKeyPaths(filtered)); f != nil {
		return f
	}
	read := names{} // the attributes that the filter and the projection need
	for _, p := range filtered {
		read[p.Steps[0].Name] = true
	}
	for _, part := range x.Key {
		if q.KeyCondition != nil && read[part.Name] {
			return invalid("Filter Expression can only contain non-primary key attributes: Primary key attribute: %s", part.Name)
		}
	}
	for _, p := range q.Projection {
		read[p.Steps[0].Name] = true
	}
	return c.page(x, q, keys, read, out)
}

// page returns items until it reaches the request's limit, 1 MiB, or the end of the call's budget.
// It decodes only the attributes in read.
func (c *call) page(x *index, q *pb.SearchItems, keys span, read names, out *pb.LeaseResponse) *pb.LeaseFailure {
	var last *row
	projection, projectionWork := sortedPaths(q.Projection), pathWork(q.Projection...)
	pageBytes, full := 0, false
	visit := func(e entry) bool {
		if !keys.has(e.key) {
			return e.key == keys.to // a backward walk can start at this excluded bound, and must go on
		}
		data, size := e.row.data, e.row.size
		if !x.All {
			data = x.shown.pick(data)
			size = Size(decode(data))
		}
		var item *pb.Item
		if len(read) > 0 {
			item = decode(read.pick(data))
		}
		matches := c.holds(q.Filter, asMap(item))
		full = !c.spend(e.row.weight + projectionWork)
		if full {
			return false
		}
		if matches {
			out.Count++
		}
		if matches && !q.CountOnly {
			if len(projection) > 0 {
				data = encodeParts(item, projection)
			}
			out.Items = append(out.Items, data)
			out.WrittenMs = append(out.WrittenMs, e.row.writtenMs)
			c.bytes += len(data)
		}
		out.Scanned++
		last = e.row
		pageBytes += size
		full = out.Scanned == q.Limit || pageBytes >= pageSize || c.bytes >= maxCallBytes
		return !full
	}
	if q.Backward {
		x.entries.DescendLessOrEqual(entry{key: keys.to}, visit)
	} else {
		x.entries.AscendGreaterOrEqual(entry{key: keys.from}, visit)
	}
	// A page that has run out of budget simply ends early. That is an error only before its first item, because the client could
	// then make no progress.
	if last == nil {
		return c.overspent()
	}
	if full {
		out.LastKey = x.keyNames.scalars(last.data)
	}
	return nil
}

// resume returns the part of keys that follows q.After in index i.
func (t *table) resume(i int, q *pb.SearchItems, keys span) (span, *pb.LeaseFailure) {
	x := t.indexes[i]
	if f := t.checkStartKey(x, q); f != nil {
		return span{}, f
	}
	switch key := t.keys(sortKey(t.def.Key, q.After), q.After)[i]; {
	case keys.has(key) && q.Backward:
		return span{keys.from, key}, nil
	case keys.has(key):
		return span{key + "\x00", keys.to}, nil
	case q.KeyCondition == nil:
		return span{}, invalid("The provided starting key is invalid: Invalid ExclusiveStartKey. Please use ExclusiveStartKey with correct Segment. "+
			"TotalSegments: %d Segment: %d", q.Segments, q.Segment)
	case strings.HasPrefix(keys.from, partition(Get(q.After, x.Key[0].Name))):
		return span{}, invalid("The provided starting key does not match the range key predicate")
	}
	return span{}, invalid("The provided starting key is outside query boundaries based on provided conditions")
}

func unsupportedQuery() *pb.LeaseFailure { return invalid("Query key condition not supported") }

// keyTerms adds the terms of a key condition to terms, by attribute.
func keyTerms(e *pb.Expression, terms map[string]*pb.Expression) *pb.LeaseFailure {
	switch e.Kind {
	case pb.Expression_KIND_AND:
		for _, argument := range e.Arguments {
			if f := keyTerms(argument, terms); f != nil {
				return f
			}
		}
		return nil
	case pb.Expression_KIND_EQ, pb.Expression_KIND_LT, pb.Expression_KIND_LE, pb.Expression_KIND_GT, pb.Expression_KIND_GE,
		pb.Expression_KIND_BETWEEN, pb.Expression_KIND_BEGINS_WITH:
		first := e.Arguments[0]
		if first.Kind != pb.Expression_KIND_PATH || len(first.Path.Steps) > 1 {
			return unsupportedQuery()
		}
		name := first.Path.Steps[0].Name
		if terms[name] != nil {
			return invalid("KeyConditionExpressions must only contain one condition per key")
		}
		terms[name] = e
		return nil
	}
	return invalid("Attempted conditional constraint is not an indexable operation")
}

// span returns the sort keys of a scan's segment, or those that meet a query's key condition.
func (x *index) span(q *pb.SearchItems) (span, *pb.LeaseFailure) {
	if q.KeyCondition == nil {
		i, n := uint64(q.Segment), uint64(max(1, q.Segments))
		if i >= n {
			return span{}, malformed("segment")
		}
		return span{hashPrefix(hashes * i / n), hashPrefix(hashes * (i + 1) / n)}, nil
	}
	terms := map[string]*pb.Expression{}
	if f := keyTerms(q.KeyCondition, terms); f != nil {
		return span{}, f
	}
	if len(terms) == 0 || len(terms) > len(x.Key) {
		return span{}, unsupportedQuery()
	}
	for i, part := range x.Key[:len(terms)] {
		e := terms[part.Name]
		if e == nil {
			return span{}, invalid("Query condition missed key schema element: %s", part.Name)
		}
		for _, argument := range e.Arguments[1:] {
			if argument.Kind != pb.Expression_KIND_VALUE || argument.Value.Type != part.Type {
				return span{}, invalid(badParameter + "Condition parameter type does not match schema type")
			}
			if f := checkKeyValue(x.Name, x.Key, i, argument.Value); f != nil {
				return span{}, f
			}
		}
		isRangeOfPartitions := i == 0 && e.Kind != pb.Expression_KIND_EQ
		isPrefixOfNumber := e.Kind == pb.Expression_KIND_BEGINS_WITH && part.Type == pb.Value_TYPE_N
		if isRangeOfPartitions || isPrefixOfNumber {
			return span{}, unsupportedQuery()
		}
	}
	prefix := partition(terms[x.Key[0].Name].Arguments[1].Value)
	if len(terms) == 1 {
		return span{prefix, successor(prefix)}, nil
	}
	return rangeSpan(prefix, terms[x.Key[1].Name]), nil
}

// rangeSpan returns the sort keys in the partition prefix whose range key meets a condition.
func rangeSpan(prefix string, e *pb.Expression) span {
	at := prefix + sortPart(e.Arguments[1].Value)
	switch e.Kind {
	case pb.Expression_KIND_LT:
		return span{prefix, at}
	case pb.Expression_KIND_LE:
		return span{prefix, successor(at)}
	case pb.Expression_KIND_GT:
		return span{successor(at), successor(prefix)}
	case pb.Expression_KIND_GE:
		return span{at, successor(prefix)}
	case pb.Expression_KIND_BETWEEN:
		return span{at, successor(prefix + sortPart(e.Arguments[2].Value))}
	case pb.Expression_KIND_BEGINS_WITH:
		at = prefix + escaped(e.Arguments[1].Value)
	}
	return span{at, successor(at)}
}
