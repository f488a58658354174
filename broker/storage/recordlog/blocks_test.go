package recordlog

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"shardstream/broker/storage/recordlog/block"
	"shardstream/stream"
	"shardstream/test/harness/memfs"
)

// shipped is a log with one replica that gets small records. Its background work runs only on request.
type shipped struct {
	*Replica
	t       *testing.T
	cfg     Config
	isBusy  *atomic.Bool
	batches []stream.Batch
}

func newShipped(t *testing.T, isBusy bool) *shipped {
	s := &shipped{t: t, cfg: small(memfs.New()), isBusy: new(atomic.Bool)}
	s.isBusy.Store(isBusy)
	s.cfg.JournalBudget, s.cfg.JournalFileSize, s.cfg.TailCache, s.cfg.spillAt = 64<<20, 256<<10, 32<<20, 32<<20
	s.cfg.SegmentSize, s.cfg.flushTick, s.cfg.Now = 512<<10, time.Hour, time.Now
	s.cfg.journalBlocks = false
	s.cfg.HasSpareCPU = func() bool { return !s.isBusy.Load() }
	s.Replica = create(t, open(t, s.cfg), key(1))
	s.SetCompression(true)
	return s
}

func (s *shipped) fs() *memfs.FS { return s.cfg.FS.(*memfs.FS) }

func logLine(o stream.Offset) []byte {
	return fmt.Appendf(nil, `{"level":"info","host":"web-%03d","path":"/api/v1/orders","status":200,"ms":%d,"msg":"%-100s"}`, o%200, o*7%900, "request completed")
}

func noise(stream.Offset) []byte {
	b := make([]byte, 4000)
	rand.Read(b)
	return b
}

// ship appends n batches of one record with a random key. Each arrives a millisecond after the previous one.
func (s *shipped) ship(n int, data func(stream.Offset) []byte) {
	for range n {
		o := s.End()
		b := stream.NewBatch(nil, s.key.Shard, [16]byte{byte(o)}, [16]byte{}, 0)
		b = b.AppendRecord(stream.Record{PartitionKey: []byte(rand.Text()), Data: data(o)})
		stream.FinishBatch(b, 1)
		b.Stamp(s.Epoch(), o, 1000+int64(o))
		must(s.t, s.Append(b, func(error) {}))
		s.batches = append(s.batches, b)
	}
	must(s.t, s.log.journal.barrier())
}

// store ships runs of 500 batches, and leaves them only in segments.
func (s *shipped) store(runs int, data func(stream.Offset) []byte) {
	for range runs {
		s.ship(500, data)
		onlyOnDisk(s.t, s.Replica)
	}
	must(s.t, checkpointNow(s.log))
}

func (s *shipped) reopen(fs *memfs.FS) {
	s.log.Close()
	s.cfg.FS = fs
	s.Replica = open(s.t, s.cfg).Replica(key(1))
	s.SetCompression(true)
}

// fileBytes returns the size of the replica's directory, relative to that of its batches.
func (s *shipped) fileBytes() (share float64) {
	entries, err := s.fs().List(s.log.replicaDir(s.key))
	must(s.t, err)
	for _, e := range entries {
		share += float64(e.Size) / float64(sizeOf(s.batches))
	}
	return share
}

func (s *shipped) wantIntact() {
	s.t.Helper()
	wantBatches(s.t, s.Replica, s.batches)
	if report, err := Verify(s.cfg.Dir, s.fs().Clone(), nil); err != nil || !report.OK() {
		s.t.Fatalf("Verify: %v, %+v", err, report)
	}
}

// blocks returns the blocks of the first segment by position.
func (s *shipped) blocks() (positions []int64, blocks []block.Block) {
	file := content(s.t, s.fs(), s.log.pathOf(s.key, s.segments()[0]))
	for pos := range file {
		if b, err := block.Check(file[pos:]); err == nil {
			positions, blocks = append(positions, int64(pos)), append(blocks, b)
		}
	}
	return positions, blocks
}

func TestFlushCompressesSmallBatches(t *testing.T) {
	s := newShipped(t, false)
	s.store(8, logLine)
	if share := s.fileBytes(); share > 0.25 {
		t.Errorf("the files have %.2f of the batches' size", share)
	}
	s.reopen(s.fs().CrashClone(1, false))
	s.wantIntact()
}

func TestPiecesStayCompressedWhenABusyMoverMovesThem(t *testing.T) {
	s := newShipped(t, false)
	for range 20 {
		s.ship(20, logLine)
		must(t, s.log.share(s.log.Replicas()))
	}
	dropTail(s.Replica)
	wantBatches(t, s.Replica, s.batches)
	before := s.Bytes()
	s.isBusy.Store(true)
	must(t, moveNow(s.log))
	if after := s.Bytes(); len(s.segments()) != 1 || after > before || before > sizeOf(s.batches)/3 {
		t.Errorf("%d bytes of batches took %d bytes as pieces, and take %d in %v", sizeOf(s.batches), before, after, s.segments())
	}
	s.wantIntact()
}

func TestBusyLogStoresPlainBatchesAndCatchesUp(t *testing.T) {
	s := newShipped(t, true)
	s.store(8, logLine)
	must(t, s.log.compressDue(nil))
	if share, pending := s.fileBytes(), s.log.Stats().UntriedBytes; share < 1 || pending != sizeOf(s.batches) {
		t.Fatalf("while busy, the files have %.2f of the batches' size, and %d bytes are pending", share, pending)
	}
	s.isBusy.Store(false)
	must(t, s.log.compressDue(nil))
	if share, pending := s.fileBytes(), s.log.Stats().UntriedBytes; share > 0.25 || pending != 0 {
		t.Errorf("afterwards, the files have %.2f of the batches' size, and %d bytes are pending", share, pending)
	}
	s.store(1, logLine)
	s.reopen(s.fs().CrashClone(1, false))
	s.wantIntact()
}

func TestCompressorAsksForPlainPiecesToBeMoved(t *testing.T) {
	s := newShipped(t, true)
	s.cfg.sharedBudget = 4 << 20
	s.reopen(s.fs())
	for range 40 {
		s.ship(20, logLine)
		must(t, s.log.share(s.log.Replicas()))
	}
	s.isBusy.Store(false)
	must(t, s.log.compressDue(nil), s.log.moveIfDue(nil))
	if shared := s.log.Stats().SharedBytes; shared > 0 || s.fileBytes() > 0.3 {
		t.Errorf("the shared files have %d bytes, and the segments %.2f of the batches' size", shared, s.fileBytes())
	}
}

func TestNoNewFormatWithoutAllowBlocks(t *testing.T) {
	s := newShipped(t, false)
	s.log.compression.allowed.Store(false)
	must(t, s.log.replaceJournal())
	s.store(4, logLine)
	must(t, s.log.compressDue(nil), s.log.Close())
	m, _, err := readManifest(s.fs(), s.log.journalDir())
	must(t, err)
	h, _, _ := getHead(content(t, s.fs(), journalPath(s.log.journal.seq)), headMagic)
	if m.version != sharedVersion || h.version != formatVersion || s.fileBytes() < 1 {
		t.Fatalf("manifest %d, frame %d, and files with %.2f of the batches' size", m.version, h.version, s.fileBytes())
	}
	s.reopen(s.fs())
	must(t, s.log.compressDue(nil))
	if s.fileBytes() > 0.25 {
		t.Errorf("after the upgrade, the files have %.2f of the batches' size", s.fileBytes())
	}
	s.wantIntact()
}

func TestReplicaWithoutCompressionStaysPlain(t *testing.T) {
	s := newShipped(t, false)
	s.SetCompression(false)
	s.store(4, logLine)
	must(t, s.log.compressDue(nil))
	if s.fileBytes() < 1 || s.log.Stats().UntriedBytes != 0 {
		t.Errorf("the files have %.2f of the batches' size, and %d bytes are pending", s.fileBytes(), s.log.Stats().UntriedBytes)
	}
}

func TestIncompressibleSegmentIsTriedOnce(t *testing.T) {
	s := newShipped(t, true)
	s.store(2, noise)
	s.isBusy.Store(false)
	before := s.segments()
	must(t, s.log.compressDue(nil))
	s.reopen(s.fs().CrashClone(1, false))
	due, _ := s.log.findUntried()
	if after := s.segments(); len(due) > 0 || before[0].untried == 0 || after[0].id(s.key) != before[0].id(s.key) {
		t.Errorf("%d rewrites are due; the segments were %v, and are %v", len(due), before, after)
	}
}

func TestPowerLossAtEachSyncOfARewrite(t *testing.T) {
	s := newShipped(t, true)
	s.store(5, logLine)
	s.ship(10, logLine)
	s.isBusy.Store(false)
	fs, crashes := s.fs(), make(chan *memfs.FS, 1000)
	fs.OnSync(func() {
		crashes <- fs.CrashClone(uint64(len(crashes)), true)
		crashes <- fs.Clone()
	})
	must(t, s.log.compressDue(nil), s.log.Close())
	close(crashes)
	if len(crashes) < 10 {
		t.Fatalf("only %d crashes", len(crashes))
	}
	for left := range crashes {
		s.reopen(left)
		s.wantIntact()
		must(t, s.log.compressDue(nil))
		if s.fileBytes() > 0.25 {
			t.Fatalf("the files have %.2f of the batches' size", s.fileBytes())
		}
	}
}

func TestRewriteYieldsToAChangeOfItsSegment(t *testing.T) {
	for name, change := range map[string]func(s *shipped){
		"flush": func(s *shipped) { s.store(1, logLine) },
		"truncation": func(s *shipped) {
			must(t, s.Truncate(100))
			s.batches = s.batches[:100]
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newShipped(t, true)
			s.store(1, logLine)
			due, _ := s.log.findUntried()
			w := due[0]
			must(t, w.create(0), w.copy(func() error { return nil }))
			change(s)
			if err := w.finish(nil); !errors.Is(err, errTruncated) {
				t.Errorf("got %v", err)
			}
			s.store(1, logLine)
			s.wantIntact()
		})
	}
}

func TestNewSegmentWithTheNameOfASupersededFile(t *testing.T) {
	s := newShipped(t, true)
	s.store(1, logLine)
	due, _ := s.log.findUntried()
	must(t, s.log.compressSegment(due[0], nil), s.Truncate(0))
	s.batches = nil
	s.store(1, logLine)
	s.reopen(s.fs().CrashClone(1, false))
	s.wantIntact()
}

func TestTruncationInsideABlock(t *testing.T) {
	for _, crashes := range []bool{false, true} {
		s := newShipped(t, false)
		s.store(1, logLine)
		must(t, s.Truncate(250))
		s.batches = s.batches[:250]
		if crashes {
			s.reopen(s.fs().CrashClone(1, false))
		}
		s.store(1, logLine)
		s.reopen(s.fs().CrashClone(1, false))
		s.wantIntact()
	}
}

func TestCorruptionLosesOneBlock_I14(t *testing.T) {
	s := newShipped(t, false)
	s.store(2, logLine)
	positions, blocks := s.blocks()
	intact, want := s.fs().Clone(), stream.OffsetRange{Start: blocks[1].Base(), End: blocks[1].End()}
	for _, at := range []int{0, 5, 9, 25, 33, 49, 57, block.HeaderSize, len(blocks[1]) - 1} {
		s.reopen(intact.Clone())
		must(t, s.fs().Flip(s.log.segmentPath(s.key, 0), 8*(positions[1]+int64(at))))
		report, err := Verify(s.cfg.Dir, s.fs(), nil)
		if err != nil || len(report.Corruption) != 1 || report.Corruption[0].Range != want {
			t.Fatalf("byte %d: Verify reports %v, %v; want %v", at, report.Corruption, err, want)
		}
		if _, err := s.Read(want.End-1, s.End(), 1); !errors.Is(err, stream.Corrupt) {
			t.Fatalf("byte %d: Read returns %v", at, err)
		}
		must(t, s.log.AcceptLoss(s.log.Corruption()))
		wantBatches(t, s.Replica, slices.Concat(s.batches[:want.Start], s.batches[want.End:]))
	}
}

func TestCompressorLeavesASegmentThatItCannotRead_I27(t *testing.T) {
	s := newShipped(t, true)
	s.store(1, logLine)
	s.isBusy.Store(false)
	name := s.log.segmentPath(s.key, 0)
	must(t, s.fs().Flip(name, 8*(s.segments()[0].bytes-10)))
	before := content(t, s.fs(), name)
	must(t, s.log.compressDue(nil))
	if len(s.log.Corruption()) != 1 || !bytes.Equal(content(t, s.fs(), name), before) {
		t.Errorf("the corruption is %v, and the segments are %v", s.log.Corruption(), s.segments())
	}
}

// The test spoils the frames of all other blocks, but keeps their checksums right. Only their decompression would notice.
func TestOneRecordNeedsOneBlock(t *testing.T) {
	s := newShipped(t, false)
	s.store(3, logLine)
	positions, blocks := s.blocks()
	const wanted = 3
	for i, b := range blocks {
		if i != wanted {
			clear(b[block.HeaderSize:])
			binary.LittleEndian.PutUint32(b[8:], crc32.Checksum(b[12:], castagnoli))
			must(t, overwrite(s.fs(), s.log.segmentPath(s.key, 0), b, positions[i]))
		}
	}
	for o := blocks[wanted].Base(); o < blocks[wanted].End(); o++ {
		got, err := s.Read(o, s.End(), 1)
		must(t, err, equal(got, s.batches[o:o+1]))
		if found, err := s.FindTime(s.batches[o].Arrival()); found != o || err != nil {
			t.Fatalf("FindTime = %d, %v; want %d", found, err, o)
		}
	}
	if found := s.log.Corruption(); len(found) > 0 {
		t.Errorf("other blocks were decompressed: %v", found)
	}
}

func TestFullDiskShrinks_I30(t *testing.T) {
	s := newShipped(t, true)
	s.cfg.DiskReserve = 2 << 20
	s.reopen(s.fs())
	s.store(24, logLine)
	settle := func() {
		waitFor(t, func() bool {
			removed, _ := s.fs().List(s.log.removedDir())
			return len(removed) == 0
		})
		s.log.checkSpace()
	}
	s.fs().SetCapacity(s.fs().Used() + s.cfg.DiskReserve*3/4)
	if settle(); !s.log.DiskFull() {
		t.Fatal("the disk is not full")
	}
	must(t, s.log.compressDue(nil))
	if settle(); s.log.DiskFull() {
		t.Errorf("the disk is still full, and the files have %.2f of the batches' size", s.fileBytes())
	}
	s.wantIntact()
}

func TestRewriteNeverFillsTheDisk(t *testing.T) {
	s := newShipped(t, true)
	s.store(3, logLine)
	s.isBusy.Store(false)
	s.fs().SetCapacity(s.fs().Used() + 100<<10)
	s.log.measureDisks()
	if due, _ := s.log.findUntried(); len(due) > 0 {
		t.Errorf("a rewrite of %d bytes is due", due[0].old.bytes)
	}
}

func TestSizesWithBlocks(t *testing.T) {
	s := newShipped(t, false)
	s.store(8, logLine)
	var put int64
	for _, b := range s.batches {
		put += int64(b.DataBytes())
	}
	s.Sample(0, s.End(), func() bool { return true })
	_, stored := s.Span(0, s.End(), 1<<60)
	_, plain := s.UncompressedSpan(0, s.End(), 1<<60)
	files := int64(s.fileBytes() * float64(sizeOf(s.batches)))
	for name, c := range map[string]struct{ got, want int64 }{
		"put": {s.PutBytes(0, s.End()), put}, "uncompressed": {plain, sizeOf(s.batches)},
		"stored": {stored, files}, "Bytes": {s.Bytes(), files}, "BlockSavings": {s.BlockSavings(0, s.End()), sizeOf(s.batches) - stored},
	} {
		if c.got > c.want+c.want/50 || c.got < c.want-c.want/8 {
			t.Errorf("%s: %d, want about %d", name, c.got, c.want)
		}
	}
}

// A size limit must not trim more because a crash or a failover has brought plain batches back.
func TestBytesFromDoesNotDependOnCompression(t *testing.T) {
	s := newShipped(t, false)
	check := func(when string, leastShare float64) {
		for o := stream.Offset(0); o < s.End(); o += 37 {
			// Among plain batches, the padding of their runs counts too.
			if got, want := s.BytesFrom(o), sizeOf(s.batches[o:]); got > want+2*pageSize || float64(got) < leastShare*float64(want) {
				t.Fatalf("%s: BytesFrom(%d) = %d, want %d", when, o, got, want)
			}
		}
	}
	s.store(5, logLine)
	s.ship(20, logLine)
	check("compressed", 1)
	for range 4 {
		s.isBusy.Store(!s.isBusy.Load())
		s.store(1, logLine)
	}
	check("mixed", 0.2)
	must(t, s.log.compressDue(nil))
	check("rewritten", 1)
}

func TestDropClosesASupersededFile(t *testing.T) {
	s := newShipped(t, true)
	s.store(1, logLine)
	due, _ := s.log.findUntried()
	must(t, s.log.compressSegment(due[0], nil), s.log.Drop([]stream.ReplicaKey{s.key}), checkpointNow(s.log))
	if n := s.log.Stats().OpenSegments; n > 0 {
		t.Errorf("%d files are open", n)
	}
}

func TestCompactDirectory(t *testing.T) {
	const most = ^stream.Offset(0)
	largest := stream.ReplicaKey{Shard: stream.ShardID{Stream: 1<<64 - 1, Number: 1<<32 - 1}, Replica: 1<<64 - 1}
	b := batch(key(1).Shard, 3, 1<<20, 1, 1, 200)
	var f frameBuf
	for _, o := range []op{
		{key: key(1), typ: entryAppend, epoch: 3, base: b.Base(), end: b.End(), batch: b},
		{key: key(1), typ: entryHW, base: b.Base()},
		{},
		{key: largest, typ: entryAppend, epoch: 1<<32 - 1, base: most - 1<<32, end: most, batch: b},
		{key: largest, typ: entryHole, base: most / 2, end: most},
		{key: key(2), typ: entryAdopt, epoch: 9},
	} {
		f.add(o)
		if size := len(appendDirectory(nil, []op{o}, compactVersion)); size > entrySize || o.key != largest && size > entrySize/3 {
			t.Errorf("an entry of type %d takes %d bytes", o.typ, size)
		}
	}
	fixed, ok1 := decodeDirectory(appendDirectory(nil, f.ops, formatVersion), 5, formatVersion)
	compact, ok2 := decodeDirectory(appendDirectory(nil, f.ops, compactVersion), 5, compactVersion)
	if !ok1 || !ok2 || !slices.Equal(fixed, compact) {
		t.Errorf("got\n%v, want\n%v", compact, fixed)
	}
}
