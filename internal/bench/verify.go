package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"shardstream/internal/bench/client"
	"shardstream/internal/text"
)

// Verified is the result of reading all records back.
type Verified struct {
	OK           bool     `json:"ok"`
	Acknowledged int64    `json:"acknowledged"`
	Found        int64    `json:"found"`      // distinct records of this load
	Unknown      int64    `json:"unknown"`    // found, but not acknowledged
	Lost         int64    `json:"lost"`       // acknowledged, but not found
	Twice        int64    `json:"twice"`      // found more than once
	Misplaced    int64    `json:"misplaced"`  // shard or sequence number differs from the acknowledgement
	Disordered   int64    `json:"disordered"` // found after a later record of their key
	NotRising    int64    `json:"notRising"`  // sequence number not above the previous one in the shard
	Corrupt      int64    `json:"damaged"`    // data or key differs from what was put
	Examples     []string `json:"examples,omitempty"`
}

func (v *Verified) String() string {
	s := fmt.Sprintf("%s acknowledged", text.Count(v.Acknowledged))
	if v.OK {
		s += ": none lost, none twice, all in order and where they were acknowledged"
	} else {
		s += fmt.Sprintf(": %s LOST, %s TWICE, %s OUT OF ORDER, %s MISPLACED, %s DAMAGED, %s NUMBERS NOT RISING",
			text.Count(v.Lost), text.Count(v.Twice), text.Count(v.Disordered), text.Count(v.Misplaced), text.Count(v.Corrupt), text.Count(v.NotRising))
	}
	if v.Unknown > 0 {
		s += fmt.Sprintf("; %s stored without an answer", text.Count(v.Unknown))
	}
	return s
}

// verifier compares the records that it reads with the acknowledgements. Each connection
// has its own goroutine, which takes mu for each record.
type verifier struct {
	puts *puts

	mu    sync.Mutex
	v     Verified
	found [][]bool  // by Stamp.Writer and Stamp.Seq
	last  [][]int64 // by writer and key: the highest Stamp.Seq found, or -1
}

// verify reads every shard from its beginning and checks the load's records. It
// ignores other records in the stream.
func (p *puts) verify(ctx context.Context) (*Verified, error) {
	if err := p.stream.list(ctx); err != nil { // the load may have split an on-demand stream
		return nil, err
	}
	c := &verifier{puts: p}
	for _, w := range p.writers {
		c.found = append(c.found, make([]bool, len(w.acks)))
		c.last = append(c.last, slices.Repeat([]int64{-1}, p.Keys))
		c.v.NotRising += int64(len(w.bad))
		c.v.Examples = append(c.v.Examples, w.bad...)
		for _, ack := range w.acks {
			if ack != 0 {
				c.v.Acknowledged++
			}
		}
	}
	if err := p.stream.readShards(4, func(conn *client.Conn, shards []string) error {
		for _, shard := range shards {
			if err := c.shard(ctx, conn, shard); err != nil {
				return err
			}
		}
		return nil
	}); err != nil {
		return nil, fmt.Errorf("reading back: %w", err)
	}
	for w, writer := range p.writers {
		for seq, ack := range writer.acks {
			if ack != 0 && !c.found[w][seq] {
				c.v.Lost++
				c.example("record %d of writer %d is acknowledged, but lost", seq, w)
			}
		}
	}
	c.v.OK = c.v.Lost+c.v.Twice+c.v.Misplaced+c.v.Disordered+c.v.NotRising+c.v.Corrupt == 0
	return &c.v, nil
}

func (c *verifier) shard(ctx context.Context, conn *client.Conn, id string) error {
	cursor, err := c.puts.stream.cursor(ctx, conn, id, "TRIM_HORIZON", 10000)
	if err != nil {
		return err
	}
	last := "" // sequence number
	for caughtUp := false; !caughtUp; {
		caughtUp, err = cursor.next(ctx, func(g client.Got) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if !lessSequence(last, string(g.SequenceNumber)) {
				c.v.NotRising++
				c.example("%s: sequence number %s comes after %s", id, g.SequenceNumber, last)
			}
			last = string(g.SequenceNumber)
			c.recordLocked(id, g)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *verifier) recordLocked(shard string, g client.Got) {
	stamp, ours := c.puts.format.Read(g.Data)
	if !ours {
		return
	}
	key := ""
	if !c.puts.stream.Auto {
		key = client.PartitionKey(stamp.Writer, stamp.Key)
	}
	if int(stamp.Writer) >= len(c.found) || stamp.Seq >= uint64(len(c.found[stamp.Writer])) || int(stamp.Key) >= c.puts.Keys ||
		c.puts.format.IsCorrupt(g.Data) || string(g.PartitionKey) != key {
		c.v.Corrupt++
		c.example("%s: record %s differs from what was put", shard, g.SequenceNumber)
		return
	}
	if c.found[stamp.Writer][stamp.Seq] {
		c.v.Twice++
		c.example("%s: record %d of writer %d is there twice, again as %s", shard, stamp.Seq, stamp.Writer, g.SequenceNumber)
		return
	}
	c.found[stamp.Writer][stamp.Seq] = true
	c.v.Found++
	switch ack := c.puts.writers[stamp.Writer].acks[stamp.Seq]; ack {
	case 0:
		c.v.Unknown++
	case place(shard, string(g.SequenceNumber)):
	default:
		c.v.Misplaced++
		c.example("record %d of writer %d is at %s %s, which differs from its acknowledgement", stamp.Seq, stamp.Writer, shard, g.SequenceNumber)
	}
	if last := c.last[stamp.Writer][stamp.Key]; key != "" && int64(stamp.Seq) < last {
		c.v.Disordered++
		c.example("%s: record %d of writer %d comes after its record %d of the same key", shard, stamp.Seq, stamp.Writer, last)
		return
	}
	c.last[stamp.Writer][stamp.Key] = int64(stamp.Seq)
}

func (c *verifier) example(format string, args ...any) {
	if len(c.v.Examples) < 10 {
		c.v.Examples = append(c.v.Examples, fmt.Sprintf(format, args...))
	}
}
