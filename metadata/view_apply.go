package metadata

import (
	"cmp"
	"slices"

	iradix "github.com/hashicorp/go-immutable-radix"

	pb "shardstream/proto/shardstream/v1"
)

// Apply returns the view after one step of a watch: the events of one call of Diff. Apply returns m
// itself if the step changes nothing. Both views share the streams that the step does not change.
func (m *View) Apply(step []*pb.MetadataEvent) *View {
	next := *m
	next.Index = step[len(step)-1].Index
	changed := next.Index != m.Index
	var c *streamChanges
	for _, e := range step {
		if e.Reset_ {
			next = View{Index: next.Index}
			changed, c = true, nil
		}
		if e.Cluster != nil {
			next.Cluster, changed = e.Cluster, true
		}
		if len(e.Brokers) > 0 {
			next.Brokers, changed = e.Brokers, true
		}
		if len(e.Streams)+len(e.Shards)+len(e.RemovedStreams) > 0 {
			if c == nil {
				c = &streamChanges{m: &next, shared: next.table, edited: make(map[uint64]*streamEdit)}
			}
			c.apply(e)
		}
	}
	switch {
	case c != nil:
		c.finish()
	case !changed:
		return m
	}
	return &next
}

// streamChanges changes the streams of a view that Apply has not returned yet.
type streamChanges struct {
	m        *View
	shared   *table[Stream] // of the earlier view
	edited   map[uint64]*streamEdit
	nameTxns [nameKinds]*iradix.Txn
}

// streamEdit is a stream that no earlier view shares, so it may be changed. Its shards and routes
// are still those of the earlier view until a shard changes.
type streamEdit struct {
	*Stream
	ownShards bool
	reindex   bool        // a shard is new, or its place among the routes may have changed
	replaced  []*pb.Shard // the other changed shards, such as those with a new leader
}

func (c *streamChanges) apply(e *pb.MetadataEvent) {
	for _, s := range e.Streams {
		c.setStream(s)
	}
	for _, s := range e.Shards {
		if v := c.edit(s.StreamId); v != nil { // otherwise the stream is already gone
			v.setShard(s)
		}
	}
	for _, id := range e.RemovedStreams {
		c.remove(id)
	}
}

func (c *streamChanges) setStream(s *pb.Stream) {
	v := c.edit(s.Id)
	if v == nil {
		c.put(&Stream{Stream: s})
		c.addName(s)
		return
	}
	old := v.Stream.Stream
	v.Stream.Stream = s
	if old.Name != s.Name || nameKind(old) != nameKind(s) {
		c.removeName(old)
		c.addName(s)
	}
}

func (v *streamEdit) setShard(s *pb.Shard) {
	if !v.ownShards {
		v.Shards, v.ownShards = slices.Clone(v.Shards), true
	}
	i, found := ShardIndex(v.Shards, s.Number)
	if !found { // new shards come in the order of their numbers
		v.Shards, v.reindex = append(v.Shards, s), true
		return
	}
	old := v.Shards[i]
	v.Shards[i] = s
	if s.Forgotten || old.State != s.State || old.ClosedMs != s.ClosedMs || HashRange(old) != HashRange(s) {
		v.reindex = true
	}
	if !v.reindex {
		v.replaced = append(v.replaced, s)
	}
}

// edit returns a copy of the stream that the caller may change, or nil if the id is unknown.
func (c *streamChanges) edit(id uint64) *streamEdit {
	if v := c.edited[id]; v != nil {
		return v
	}
	old := c.m.Stream(id)
	if old == nil {
		return nil
	}
	return c.put(new(*old))
}

// put adds or replaces a stream. No earlier view may refer to v.
func (c *streamChanges) put(v *Stream) *streamEdit {
	c.m.table = c.m.table.with(v.Id, v, c.shared)
	c.edited[v.Id] = &streamEdit{Stream: v}
	return c.edited[v.Id]
}

func (c *streamChanges) remove(id uint64) {
	if v := c.m.Stream(id); v != nil {
		c.removeName(v.Stream)
		c.m.table = c.m.table.with(id, nil, c.shared)
		delete(c.edited, id)
	}
}

// names returns the transaction on the tree that has the stream's kind of name.
func (c *streamChanges) names(s *pb.Stream) *iradix.Txn {
	kind := nameKind(s)
	if c.nameTxns[kind] == nil {
		c.nameTxns[kind] = cmp.Or(c.m.names[kind], iradix.New()).Txn()
	}
	return c.nameTxns[kind]
}

func (c *streamChanges) addName(s *pb.Stream) { c.names(s).Insert([]byte(s.Name), s.Id) }

func (c *streamChanges) removeName(s *pb.Stream) {
	if id, _ := c.names(s).Get([]byte(s.Name)); id == s.Id { // otherwise a new stream has the name already
		c.names(s).Delete([]byte(s.Name))
	}
}

func (c *streamChanges) finish() {
	for kind, txn := range c.nameTxns {
		if txn != nil {
			c.m.names[kind] = txn.Commit()
		}
	}
	for _, v := range c.edited {
		switch {
		case v.reindex:
			v.Shards = slices.DeleteFunc(v.Shards, (*pb.Shard).GetForgotten)
			v.index()
		case len(v.replaced) > 0:
			v.reroute(v.replaced)
		}
	}
}
