package metadata

import (
	"cmp"
	"maps"
	"slices"

	pb "shardstream/proto/shardstream/v1"
)

// View is the copy of the metadata that gateways and CLI commands build from
// the events of WatchMetadata. It indexes the shards by hash key. A View is
// immutable, so a gateway can serve a whole request from one View.
type View struct {
	Index   uint64
	Cluster *pb.ClusterInfo // nil if the watched broker has no cluster yet
	Brokers []*pb.Broker    // sorted by node id
	ByID    map[uint64]*Stream
	ByName  map[string]*Stream
	Names   []string // of all streams that clients can see, sorted
	Ledgers []string // the names of all ledgers, sorted
	hidden  []string // the sorted names of the deleted streams that RemoveStream has renamed
}

// AllNames returns the names of all streams, then those of all ledgers, and then those of the kept
// streams. A gateway's view has no kept streams.
func (m *View) AllNames() []string { return slices.Concat(m.Names, m.Ledgers, m.hidden) }

func (m *View) Broker(node string) *pb.Broker {
	i, found := slices.BinarySearchFunc(m.Brokers, node, func(b *pb.Broker, node string) int { return cmp.Compare(b.NodeId, node) })
	if !found {
		return nil
	}
	return m.Brokers[i]
}

// HasDataKeys reports whether any stream has a data key, even a retired key.
func (m *View) HasDataKeys() bool {
	for _, v := range m.ByID {
		if len(v.DataKeys) > 0 {
			return true
		}
	}
	return false
}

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
				c = newStreamChanges(&next)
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
	m      *View
	edited map[uint64]*Stream // not shared with earlier views, so they may be changed
	names  bool               // a stream name was added or removed
}

func newStreamChanges(m *View) *streamChanges {
	m.ByID, m.ByName = maps.Clone(m.ByID), maps.Clone(m.ByName)
	if m.ByID == nil {
		m.ByID, m.ByName = make(map[uint64]*Stream), make(map[string]*Stream)
	}
	return &streamChanges{m: m, edited: make(map[uint64]*Stream)}
}

func (c *streamChanges) apply(e *pb.MetadataEvent) {
	for _, s := range e.Streams {
		switch old := c.m.ByID[s.Id]; {
		case old == nil:
			c.add(&Stream{Stream: s})
		case old.Name != s.Name:
			c.remove(s.Id)
			c.add(&Stream{Stream: s, Shards: slices.Clone(old.Shards)})
		default:
			c.edit(s.Id).Stream = s
		}
	}
	for _, s := range e.Shards {
		v := c.edit(s.StreamId)
		switch {
		case v == nil: // the stream is already gone
		case int(s.Number) < len(v.Shards):
			v.Shards[s.Number] = s
		default: // new shards come in the order of their numbers
			v.Shards = append(v.Shards, s)
		}
	}
	for _, id := range e.RemovedStreams {
		c.remove(id)
	}
}

// edit returns a copy of the stream that the caller may change, or nil if the id is unknown.
func (c *streamChanges) edit(id uint64) *Stream {
	if v := c.edited[id]; v != nil {
		return v
	}
	old := c.m.ByID[id]
	if old == nil {
		return nil
	}
	return c.add(&Stream{Stream: old.Stream, Shards: slices.Clone(old.Shards)})
}

func (c *streamChanges) add(v *Stream) *Stream {
	c.names = c.names || c.m.ByName[v.Name] == nil
	c.m.ByID[v.Id], c.m.ByName[v.Name], c.edited[v.Id] = v, v, v
	return v
}

func (c *streamChanges) remove(id uint64) {
	v := c.m.ByID[id]
	if v == nil {
		return
	}
	delete(c.edited, id)
	delete(c.m.ByID, id)
	if c.m.ByName[v.Name] == v { // otherwise a new stream has the name already
		delete(c.m.ByName, v.Name)
		c.names = true
	}
}

func (c *streamChanges) finish() {
	for _, v := range c.edited {
		v.index()
	}
	if c.names {
		c.m.Names, c.m.Ledgers, c.m.hidden = nil, nil, nil
		for _, name := range slices.Sorted(maps.Keys(c.m.ByName)) {
			switch s := c.m.ByName[name].Stream; {
			case IsLedger(s):
				c.m.Ledgers = append(c.m.Ledgers, name)
			case isHidden(s):
				c.m.hidden = append(c.m.hidden, name)
			default:
				c.m.Names = append(c.m.Names, name)
			}
		}
	}
}
