package replica

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"shardstream/stream"
)

// batchOf returns a batch with equal records. An id of 0 means no id.
func batchOf(request, invocation byte, attempt uint16, base stream.Offset, arrival int64, count int) stream.Batch {
	var req, inv [16]byte
	if request != 0 {
		req = [16]byte{0: request, 15: request}
	}
	if invocation != 0 {
		inv = [16]byte{0: invocation, 15: invocation}
	}
	b := stream.NewBatch(nil, stream.ShardID{Stream: 1}, req, inv, attempt)
	for i := range count {
		b = b.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte("d"), Ordinal: uint16(i)})
	}
	stream.FinishBatch(b, count)
	b.Stamp(1, base, arrival)
	return b
}

// encrypted returns the batch encrypted. The result differs with each call.
func encrypted(b stream.Batch) stream.Batch {
	block, err := aes.NewCipher(make([]byte, 32))
	if err != nil {
		panic(err)
	}
	aead, err := cipher.NewGCMWithNonceSize(block, 24)
	if err != nil {
		panic(err)
	}
	e := b.EncryptCopy(aead, 1)
	e.Stamp(b.Epoch(), b.Base(), b.Arrival())
	return e
}

func TestRepeats_I22(t *testing.T) {
	other := func(b stream.Batch) stream.Batch { // the same ids with larger records
		c := stream.NewBatch(nil, b.Shard(), b.RequestID(), b.InvocationID(), b.Attempt())
		for i := range b.Count() {
			c = c.AppendRecord(stream.Record{PartitionKey: []byte("k"), Data: []byte("other"), Ordinal: uint16(i)})
		}
		stream.FinishBatch(c, b.Count())
		return c
	}
	retryOf := func(ordinals ...uint16) stream.Batch { // some records of one invocation
		b := stream.NewBatch(nil, stream.ShardID{Stream: 1}, [16]byte{}, [16]byte{7}, 2)
		for _, o := range ordinals {
			b = b.AppendRecord(stream.Record{PartitionKey: []byte("k"), Ordinal: o})
		}
		stream.FinishBatch(b, len(ordinals))
		return b
	}
	const part = true
	for _, c := range []struct {
		name       string
		in, repeat stream.Batch
		part       bool
		want       int // leading records of repeat that are stored
	}{
		{"other records of the same size", retryOf(0, 1), retryOf(0, 2), false, 0},
		{"other leading records", retryOf(0, 2), retryOf(0, 1, 2), false, 0},
		{"a part with a later record", retryOf(0, 1, 2), retryOf(0, 3), part, 0},
		{"another record in the middle", retryOf(0, 1, 3), retryOf(0, 2, 3), !part, 0},
		{"a part with a record that is not stored", retryOf(0, 2, 3), retryOf(0, 1), part, 1},
		{"a part that skips a stored record", retryOf(0, 1, 2), retryOf(0, 2), part, 1},
		{"the gateway repeats a request", batchOf(1, 0, 0, 0, 0, 2), batchOf(1, 0, 0, 0, 0, 2), !part, 2},
		{"another request", batchOf(1, 0, 0, 0, 0, 2), batchOf(2, 0, 0, 0, 0, 2), !part, 0},
		{"an SDK retries a request", batchOf(1, 7, 1, 0, 0, 1), batchOf(2, 7, 2, 0, 0, 1), !part, 1},
		{"the first attempt comes after its retry", batchOf(1, 7, 2, 0, 0, 1), batchOf(2, 7, 1, 0, 0, 1), !part, 1},
		{"a client uses one invocation id for all requests", batchOf(1, 7, 1, 0, 0, 1), batchOf(2, 7, 1, 0, 0, 1), !part, 0},
		{"a client uses one invocation id and sends no attempt numbers", batchOf(1, 7, 0, 0, 0, 1), batchOf(2, 7, 0, 0, 0, 1), !part, 0},
		{"other records with the same id", batchOf(1, 7, 1, 0, 0, 2), other(batchOf(2, 7, 2, 0, 0, 2)), !part, 0},
		{"fewer records with the same id", batchOf(1, 7, 1, 0, 0, 2), batchOf(2, 7, 2, 0, 0, 1), !part, 0},
		{"both attempts are encrypted", encrypted(batchOf(1, 0, 0, 0, 0, 2)), encrypted(batchOf(1, 0, 0, 0, 0, 2)), !part, 2},
		{"only the second attempt is encrypted", batchOf(1, 0, 0, 0, 0, 2), encrypted(batchOf(1, 0, 0, 0, 0, 2)), !part, 2},
		{"other encrypted records with the same id", encrypted(batchOf(1, 7, 1, 0, 0, 2)), encrypted(other(batchOf(2, 7, 2, 0, 0, 2))), !part, 0},
		{"batches without ids", batchOf(0, 0, 0, 0, 0, 1), batchOf(0, 0, 0, 0, 0, 1), !part, 0},

		{"a part is stored, and the SDK retries the whole request", batchOf(1, 7, 1, 0, 0, 3), batchOf(2, 7, 2, 0, 0, 5), !part, 3},
		{"a part is stored, and the gateway sends that part of the retry", batchOf(1, 7, 1, 0, 0, 3), batchOf(2, 7, 2, 0, 0, 3), part, 3},
		{"more, and other, records with the same id", batchOf(1, 7, 1, 0, 0, 3), other(batchOf(2, 7, 2, 0, 0, 5)), !part, 0},
		{"the retry is stored, and a part of the first attempt arrives", batchOf(2, 7, 2, 0, 0, 5), batchOf(1, 7, 1, 0, 0, 3), part, 3},
		{"a part of another request", batchOf(2, 7, 1, 0, 0, 5), batchOf(1, 7, 1, 0, 0, 3), part, 0},
		{"a part is stored, and the SDK retries the whole request, encrypted", encrypted(batchOf(1, 7, 1, 0, 0, 3)), encrypted(batchOf(2, 7, 2, 0, 0, 5)), !part, 3},
		{"more encrypted records with fewer bytes", encrypted(other(batchOf(1, 7, 1, 0, 0, 3))), encrypted(batchOf(2, 7, 2, 0, 0, 5)), !part, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			table := dedupTable{memory: &DedupBudget{}}
			table.add(c.in, 0)
			if _, got := table.find(c.repeat, c.part); got != c.want {
				t.Errorf("%d records are stored, want %d", got, c.want)
			}
		})
	}
}

// TestRepeatsMatchTheLog_I22 appends, cuts and waits at random. It checks that the table finds
// all recent batches of the log.
func TestRepeatsMatchTheLog_I22(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := dedupTable{memory: &DedupBudget{}}
		var log []stream.Batch
		now := 1000 * time.Second
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			end := stream.Offset(0)
			if n := len(log); n > 0 {
				end = log[n-1].End()
			}
			switch rapid.IntRange(0, 9).Draw(t, "do") {
			case 0:
				to := stream.Offset(0)
				if n := len(log); n > 0 {
					to = log[rapid.IntRange(0, n-1).Draw(t, "to")].Base()
				}
				table.truncate(to)
				log = slices.DeleteFunc(log, func(b stream.Batch) bool { return b.End() > to })
			case 1:
				now += time.Duration(rapid.Int64Range(0, stream.RepeatWindow.Milliseconds()).Draw(t, "pass")) * time.Millisecond
			default:
				b := batchOf(byte(rapid.IntRange(1, 255).Draw(t, "id")), 0, 0, end, now.Milliseconds(), 1)
				if _, known := table.find(b, false); known == 0 {
					table.add(b, now)
					log = append(log, b)
				}
			}
			table.expire(now)
			for _, b := range log {
				got, found := table.find(b, false)
				fresh := b.Arrival() >= (now - stream.RepeatWindow).Milliseconds()
				if fresh && (found == 0 || got.base != b.Base()) {
					t.Fatalf("the batch at %d is not found", b.Base())
				}
			}
			if table.memory.used.Load() != int64(table.list.len()) || table.memory.sharers.Load() != int64(min(1, table.list.len())) {
				t.Fatal("the counters of the memory are wrong")
			}
		}
	})
}

// TestSimilarIDs_I22 uses ids that differ only in one half, as UUIDs from one machine can.
func TestSimilarIDs_I22(t *testing.T) {
	for half := range 2 {
		table := dedupTable{memory: &DedupBudget{}}
		var batches []stream.Batch
		for i := range 50 {
			b := batchOf(0, 1, 2, stream.Offset(i), 0, 1)
			b[72+8*half] = byte(i + 1)
			batches = append(batches, b)
			table.add(b, 0)
		}
		for i, b := range batches {
			if s, found := table.find(b, false); found == 0 || s.base != stream.Offset(i) {
				t.Fatalf("half %d: the batch at %d is not found", half, i)
			}
		}
	}
}

func TestFullMemoryForgetsTheOldestRequests(t *testing.T) {
	table := dedupTable{memory: &DedupBudget{Limit: 10 * rememberedSize, Clock: &stillEnv{}}}
	for i := range 25 {
		table.add(batchOf(byte(i+1), 0, 0, stream.Offset(i), 0, 1), 0)
	}
	if _, found := table.find(batchOf(25, 0, 0, 0, 0, 1), false); found == 0 || table.memory.EarlyEvictions() != 15 || table.list.len() != 10 {
		t.Fatalf("%d found, %d early, %d kept", found, table.memory.EarlyEvictions(), table.list.len())
	}
}

// TestBusyShardLeavesMemoryToOthers_I22 checks that a shard keeps its share of the memory although
// another shard has used up the limit.
func TestBusyShardLeavesMemoryToOthers_I22(t *testing.T) {
	memory := &DedupBudget{Limit: 1000 * rememberedSize, Clock: &stillEnv{}}
	busy, quiet := dedupTable{memory: memory}, dedupTable{memory: memory}
	n := uint64(0)
	put := func(t *dedupTable) stream.Batch {
		n++
		b := batchOf(1, 0, 0, stream.Offset(n), 0, 1)
		binary.LittleEndian.PutUint64(b[56:], n)
		t.add(b, 0)
		return b
	}
	for range 2000 {
		put(&busy)
	}
	var batches []stream.Batch
	for range 400 {
		batches = append(batches, put(&quiet))
		put(&busy)
	}
	for i, b := range batches {
		if _, found := quiet.find(b, false); found == 0 {
			t.Fatalf("the quiet shard has forgotten batch %d of %d", i, len(batches))
		}
	}
	if memory.Used() > memory.Limit+rememberedSize {
		t.Errorf("%d bytes are used of %d", memory.Used(), memory.Limit)
	}
	busy.truncate(0)
	quiet.truncate(0)
	if used, sharers := memory.used.Load(), memory.sharers.Load(); used != 0 || sharers != 0 {
		t.Errorf("%d batches of %d shards are still counted", used, sharers)
	}
}

func BenchmarkRepeats(b *testing.B) {
	table := dedupTable{memory: &DedupBudget{}}
	batch := batchOf(1, 2, 1, 0, 0, 1)
	now := time.Duration(0)
	for b.Loop() {
		now += time.Millisecond // 1,000 batches per second
		for i := 56; i < 88; i += 8 {
			batch[i] = byte(rand.Uint32())
			batch[i+1] = byte(rand.Uint32())
			batch[i+2] = byte(rand.Uint32())
		}
		batch.Stamp(1, stream.Offset(now), now.Milliseconds())
		if _, found := table.find(batch, false); found == 0 {
			table.add(batch, now)
		}
	}
}

// TestIdleShardForgetsRequests_I22 checks that a shard without puts frees its memory for others.
func TestIdleShardForgetsRequests_I22(t *testing.T) {
	env := &stillEnv{}
	memory := &DedupBudget{Limit: 4 * rememberedSize, Clock: &stillEnv{}}
	idle := forged(1, emptyLog{}, env, memory)
	busy := forged(2, emptyLog{}, env, memory)
	for i := range 4 {
		idle.dedup.add(batchOf(byte(i+1), 0, 0, stream.Offset(i), 0, 1), 0)
	}
	idle.hw = 4
	env.elapsed = stream.RepeatWindow + 1
	idle.Expire(0)
	for i := range 4 {
		busy.dedup.add(batchOf(byte(i+1), 0, 0, stream.Offset(i), 0, 1), env.elapsed)
	}
	if busy.dedup.list.len() != 4 || memory.EarlyEvictions() != 0 {
		t.Fatalf("the busy shard remembers %d of 4, %d were forgotten early", busy.dedup.list.len(), memory.EarlyEvictions())
	}
}

// TestUncommittedBatchOutlastsAnOutage_I22 checks that an SDK's retry is recognised however long the first attempt has waited
// for its commit.
func TestUncommittedBatchOutlastsAnOutage_I22(t *testing.T) {
	env := &stillEnv{}
	r := forged(1, emptyLog{}, env, &DedupBudget{Limit: 1 << 20, Clock: env})
	committed, waiting := batchOf(1, 0, 0, 0, 0, 1), batchOf(2, 0, 0, 1, 0, 1)
	r.dedup.add(committed, 0)
	r.dedup.add(waiting, 0)
	remembersAfter := func(minutes int, b stream.Batch) bool {
		for range minutes {
			env.elapsed += time.Minute
			r.Expire(0)
		}
		_, records := r.dedup.find(b, false)
		return records > 0
	}
	r.hw = committed.End()
	if remembersAfter(10, committed) || !remembersAfter(0, waiting) {
		t.Fatal("during the outage, the shard must remember only the uncommitted batch")
	}
	r.hw = waiting.End()
	if !remembersAfter(2, waiting) || remembersAfter(1, waiting) {
		t.Error("the shard must remember the batch for two minutes after it was last uncommitted")
	}
}

// TestForgottenRequestsFreeTheirMemory makes shards busy one after the other. DedupBudget does not count
// their forgotten requests, so the heap must not keep room for them.
func TestForgottenRequestsFreeTheirMemory(t *testing.T) {
	memory := &DedupBudget{Limit: 1 << 20, Clock: &stillEnv{}}
	tables, b, before := make([]dedupTable, 20), batchOf(1, 0, 0, 0, 0, 1), liveHeap()
	for i := range tables {
		tables[i].memory = memory
		for n := range uint64(memory.Limit / rememberedSize) {
			binary.LittleEndian.PutUint64(b[56:], n)
			tables[i].add(b, 0)
		}
		tables[i].add(b, stream.RepeatWindow)
		tables[i].expire(stream.RepeatWindow + 1)
	}
	if kept := liveHeap() - before; kept > memory.Limit {
		t.Errorf("the heap keeps %d bytes, and %d are counted", kept, memory.Used())
	}
	if _, found := tables[0].find(b, false); found == 0 {
		t.Error("the newest request is not remembered")
	}
}

// stillEnv is a node that only has a clock.
type stillEnv struct {
	Env
	elapsed time.Duration
}

func (e *stillEnv) Now() int64             { return 0 }
func (e *stillEnv) Recent() int64          { return 0 }
func (e *stillEnv) Elapsed() time.Duration { return e.elapsed }

type emptyLog struct{ Log }

func (emptyLog) Epoch() stream.Epoch  { return 0 }
func (emptyLog) End() stream.Offset   { return 0 }
func (emptyLog) Start() stream.Offset { return 0 }
func (emptyLog) HW() stream.Offset    { return 0 }
func (emptyLog) LastArrival() int64   { return 0 }

func (emptyLog) EpochOf(stream.Offset) stream.Epoch { return 0 }

// TestOvertakenAttempts_I22 throttles an SDK's second attempt. The table must then refuse only a
// late first attempt, because the SDK has told its caller that nothing is stored.
func TestOvertakenAttempts_I22(t *testing.T) {
	table := dedupTable{memory: &DedupBudget{}}
	table.add(batchOf(9, 9, 1, 0, 0, 3), 0)
	table.addRefusal(batchOf(2, 7, 2, 0, 0, 1), 3, 0)
	for attempt, want := range map[uint16]bool{1: true, 2: false, 3: false} {
		b := batchOf(3, 7, attempt, 0, 0, 1)
		if _, stored := table.find(b, false); stored != 0 || table.overtaken(b) != want {
			t.Errorf("attempt %d: stored %d, overtaken %v", attempt, stored, table.overtaken(b))
		}
	}
	if _, found := table.findRequest([16]byte{}, batchOf(2, 7, 2, 0, 0, 1).InvocationID(), 3); found {
		t.Error("a refusal is found as a stored batch")
	}
	table.add(batchOf(3, 7, 3, 3, 0, 1), 0)
	if _, stored := table.find(batchOf(4, 7, 1, 0, 0, 1), false); stored != 1 {
		t.Error("the third attempt is not found")
	}
	table.addRefusal(batchOf(5, 8, 2, 0, 0, 1), 4, 0)
	table.truncate(3)
	if table.list.len() != 2 || table.memory.used.Load() != 2 {
		t.Errorf("%d entries after the cut", table.list.len())
	}
}

// fullLog is a log whose batches have one record each and the same arrival time.
type fullLog struct {
	emptyLog
	batches []stream.Batch
}

func (l fullLog) End() stream.Offset                    { return stream.Offset(len(l.batches)) }
func (l fullLog) FindTime(int64) (stream.Offset, error) { return 0, nil }
func (l fullLog) Read(from, limit stream.Offset, _ int) ([]stream.Batch, error) {
	return l.batches[from:min(limit, from+10)], nil
}

// TestRestoreKeepsTheMemoryLimit_I22 restarts a node with more recent requests than fit in the
// memory.
func TestRestoreKeepsTheMemoryLimit_I22(t *testing.T) {
	memory := &DedupBudget{Limit: 20 * rememberedSize, Clock: &stillEnv{}}
	var log fullLog
	for i := range 200 {
		log.batches = append(log.batches, batchOf(byte(i+1), 0, 0, stream.Offset(i), 0, 1))
	}
	r := forged(1, log, &stillEnv{}, memory)
	if err := r.Restore(); err != nil {
		t.Fatal(err)
	}
	if memory.Used() > memory.Limit {
		t.Errorf("%d bytes are used of %d", memory.Used(), memory.Limit)
	}
	if _, found := r.dedup.find(log.batches[199], false); found == 0 {
		t.Error("the newest request is not remembered")
	}
}

func TestSignedBatchesStayWhileTheirSignatureIsValid(t *testing.T) {
	signed := stream.SignedID([16]byte{1})
	for _, c := range []struct {
		id   [16]byte
		age  time.Duration
		room int64 // batches
		kept bool
	}{
		{signed, stream.ReplayWindow, 10, true},
		{signed, stream.ReplayWindow + 1, 10, false},
		{signed, stream.RepeatWindow + 1, 2, false},
		{[16]byte{1}, stream.RepeatWindow + 1, 10, false},
	} {
		table := dedupTable{memory: &DedupBudget{Limit: c.room * rememberedSize, Clock: &stillEnv{}}}
		table.push(remembered{request: c.id, end: 1}, 0)
		table.expire(c.age)
		if _, kept := table.findRequest(c.id, [16]byte{}, 1); kept != c.kept {
			t.Errorf("%+v: kept is %v", c, kept)
		}
	}
}

// TestTakeoverNeedsTheChildren_I22 checks that a closed shard refuses a taker that takes it for open.
// That taker would miss the records in the shard's children.
func TestTakeoverNeedsTheChildren_I22(t *testing.T) {
	r := &Replica{role: leading}
	if err := r.TakeOver([16]byte{1}, [16]byte{2}, 2, false); stream.KindOf(err) != stream.Unavailable {
		t.Error(err)
	}
}
