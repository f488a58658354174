package metadata

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"

	iradix "github.com/hashicorp/go-immutable-radix"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A snapshot of the state is a stream of length-delimited SnapshotChunks and
// a checksum:
//
//	header          format version, raft index, ClusterInfo (absent before InitCluster)
//	brokers         by node id
//	stream, shards  by stream id; each stream is followed by its shards
//	end             the numbers of brokers, streams and shards
//	CRC32C          4 bytes, big-endian, over all previous bytes
//
// The same state always produces the same bytes.

// formatForgotten is the format of a snapshot in which a stream has forgotten shards. Earlier releases
// then report that they are too old, and not that the snapshot is damaged.
const formatForgotten = 2

const maxChunk = 16 << 20 // bytes; must exceed maxStreamBytes

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (s *State) WriteSnapshot(w io.Writer) error {
	sum := crc32.New(castagnoli)
	buffered := bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10)
	opts := protodelim.MarshalOptions{MarshalOptions: proto.MarshalOptions{Deterministic: true}}
	var err error
	put := func(c *pb.SnapshotChunk) {
		if err == nil {
			_, err = opts.MarshalTo(buffered, c)
		}
	}
	var end pb.SnapshotEnd
	format := uint32(FormatVersion)
	if s.countStreams(func(s *pb.Stream) bool { return s.GetForgottenMs() != 0 }) > 0 {
		format = formatForgotten
	}
	put(&pb.SnapshotChunk{Part: &pb.SnapshotChunk_Header{Header: &pb.SnapshotHeader{
		FormatVersion: format, Cluster: s.cluster, Index: s.index,
	}}})
	for _, b := range s.brokers {
		end.Brokers++
		put(&pb.SnapshotChunk{Part: &pb.SnapshotChunk_Broker{Broker: b}})
	}
	for _, e := range s.byID() {
		end.Streams++
		put(&pb.SnapshotChunk{Part: &pb.SnapshotChunk_Stream{Stream: e.stream}})
		for _, sh := range e.shards {
			end.Shards++
			put(&pb.SnapshotChunk{Part: &pb.SnapshotChunk_Shard{Shard: sh}})
		}
		if err != nil {
			return err
		}
	}
	put(&pb.SnapshotChunk{Part: &pb.SnapshotChunk_End{End: &end}})
	if err == nil {
		err = buffered.Flush()
	}
	if err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

func (s *State) byID() []*entry {
	return slices.SortedFunc(s.table.all, func(a, b *entry) int { return cmp.Compare(a.stream.GetId(), b.stream.GetId()) })
}

// ReadSnapshot reads a snapshot that WriteSnapshot wrote. It fails with Kind
// Invalid if the format is newer than this release, and with Kind Corrupt for
// any other bad input.
func ReadSnapshot(r io.Reader) (*State, error) {
	const op = "metadata.ReadSnapshot"
	data, err := io.ReadAll(r)
	if err != nil {
		return nil, stream.Errorf(stream.Corrupt, op, "%w", err)
	}
	in := bytes.NewReader(data)
	l := loader{state: NewState()}
	for !l.done {
		chunk := new(pb.SnapshotChunk)
		if err := (protodelim.UnmarshalOptions{MaxSize: maxChunk}).UnmarshalFrom(in, chunk); err != nil {
			return nil, stream.Errorf(stream.Corrupt, op, "chunk %d: %v", l.chunks, err) // a caller must not take io.EOF for a regular end
		}
		if h := chunk.GetHeader(); l.chunks == 0 && h.GetFormatVersion() > formatForgotten {
			return nil, stream.Errorf(stream.Invalid, op, "metadata snapshot has format %d, but this release reads only formats up to %d",
				h.GetFormatVersion(), formatForgotten)
		}
		if !l.add(chunk) {
			return nil, stream.Errorf(stream.Corrupt, op, "chunk %d is inconsistent with the previous chunks", l.chunks)
		}
		l.chunks++
	}
	end := len(data) - in.Len()
	if want := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data[:end], castagnoli)); !bytes.Equal(data[end:], want) {
		return nil, stream.Errorf(stream.Corrupt, op, "the snapshot does not end with its checksum")
	}
	l.finish()
	return l.state, nil
}

// loader builds a state from chunks, in the order in which WriteSnapshot writes
// them.
type loader struct {
	state  *State
	last   *entry // the stream that the next shard belongs to
	chunks int
	end    pb.SnapshotEnd
	done   bool
	names  *iradix.Txn
}

// add adds the next chunk and reports whether it is valid at this position.
func (l *loader) add(c *pb.SnapshotChunk) bool {
	s := l.state
	switch part := c.GetPart().(type) {
	case *pb.SnapshotChunk_Header:
		s.cluster, s.index = part.Header.GetCluster(), part.Header.GetIndex()
		l.names = s.names.Txn()
		return l.chunks == 0 && part.Header.GetFormatVersion() != 0
	case *pb.SnapshotChunk_Broker:
		b := part.Broker
		ordered := len(s.brokers) == 0 || s.brokers[len(s.brokers)-1].GetNodeId() < b.GetNodeId()
		s.brokers = append(s.brokers, b)
		l.end.Brokers++
		return l.chunks > 0 && l.last == nil && ordered
	case *pb.SnapshotChunk_Stream:
		id := part.Stream.GetId()
		isOutOfOrder := l.last != nil && l.last.stream.GetId() >= id
		if l.chunks == 0 || isOutOfOrder {
			return false
		}
		l.last = &entry{stream: part.Stream}
		s.table = s.table.with(id, l.last, nil)
		_, taken := l.names.Insert([]byte(part.Stream.GetName()), id)
		l.end.Streams++
		return !taken
	case *pb.SnapshotChunk_Shard:
		sh := part.Shard
		if l.last == nil || sh.GetStreamId() != l.last.stream.GetId() || sh.GetForgotten() {
			return false
		}
		next := NextNumber(l.last.shards)
		maySkipNumbers := l.last.stream.GetForgottenMs() != 0
		if sh.GetNumber() < next || (sh.GetNumber() > next && !maySkipNumbers) {
			return false
		}
		l.last.shards = append(l.last.shards, sh)
		l.end.Shards++
		return true
	case *pb.SnapshotChunk_End:
		l.done = true
		return l.chunks > 0 && part.End.GetStreams() == l.end.Streams &&
			part.End.GetShards() == l.end.Shards && part.End.GetBrokers() == l.end.Brokers
	}
	return false
}

func (l *loader) finish() {
	l.state.names = l.names.Commit()
	for e := range l.state.table.all {
		e.shards = slices.Clip(e.shards)
		e.open = countOpen(e.stream, e.shards)
		l.state.open += e.open
		l.state.counts.add(e.stream, 1)
	}
}
