// Package recordlog stores the record batches of all replicas on one node. One journal (a write-ahead log) makes all waiting
// batches durable with a single fdatasync. Each replica has segment files that serve reads; small unflushed tails wait in
// shared files until they are worth a write of their own. Checkpoints free old journal files, and recovery replays the rest
// after a crash.
//
// The package knows nothing about networks, leaders or metadata. It deletes records only on request, and moves unknown files to
// trash/.
//
// Once Append's callback reports success, Read returns the batch unchanged until a trim, cut or drop removes it, even after a
// crash. If the disk has corrupted the batch, Read returns an error (I2, I13, I14, I15).
//
// # Terms
//
//   - A frame is one group commit of the journal (frame.go). Its directory has an entry for each operation (directory.go).
//   - A barrier is an operation that writes nothing, and completes when all earlier operations are durable.
//   - A standby file is an allocated file that waits to become the journal's next file (journalfile.go).
//   - A replica's unflushed tail is its batches that only the journal and the memory have. A spill writes them to a segment
//     (spill.go), or as a piece to a shared file (shared.go). A replica lists its pieces as segments, after its own files.
//   - A sealed segment takes no more batches, and ends with its index (segment.go).
//   - A block is consecutive batches that are compressed together (encode.go). Other batches are plain. An item is a block or a
//     plain batch. Plain batches are untried if the log has not yet tried to compress them.
//   - The manifest lists the replicas and their segments as of the last checkpoint (manifest.go).
//   - A cut (a truncation) removes a replica's newest batches, a trim its oldest ones, and a drop the whole replica. Each cut
//     increments the replica's generation, gen, so that work that ran without the lock can tell that its result is stale.
//   - An epoch numbers a term of a shard's leader. A replica adopts an epoch by storing it durably. The high watermark is the
//     offset below which the records are committed.
//   - Damage, or corruption, is a range of records that the disk has lost (corruption.go). A doubt is a range whose read has
//     failed, but may succeed later (unreadable.go). A hole is damage whose loss an operator has accepted; reads skip it.
//   - A catch-up is the copying of old batches to a follower that is behind its leader (catch_up.go).
//   - The disk reserve is the free space below which appends fail (space.go). A tick is Config.flushTick, one second by
//     default.
//
// Besides the journal's writer, these goroutines work in the background: the flusher spills (flusher.go), the mover empties the
// shared files (move.go), the compressor rewrites plain segments (compress.go), and the scrub verifies all segments (scrub.go).
//
// # Invariants
//
// Comments cite these invariants of the system by number:
//   - I2: the in-sync replicas have the committed records on their disks.
//   - I4: within a shard, an epoch and an offset permanently identify one record.
//   - I6: the epoch that a replica has adopted never decreases.
//   - I7: a replica never cuts its log below its own high watermark.
//   - I13: corruption is never mistaken for the end of a log.
//   - I14: a batch's checksum is verified before the batch is served.
//   - I15: a failed write or sync stops the process, unless only disk space or file descriptors ran out.
//   - I16: data is never deleted merely because the metadata does not mention it.
//   - I20: offsets and arrival times never decrease within a shard.
//   - I27: data that is unreadable at the moment is never destroyed, and a replica counts as intact again once it reads back.
//   - I29: a leader that provably lacks committed records fetches them or is replaced.
//   - I30: a node with a full disk still starts, serves reads, and can delete data.
//
// DESIGN.md describes the design and the rules of recovery.
package recordlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"shardstream/broker/storage/recordlog/iosched"
	"shardstream/broker/storage/recordlog/vfs"
	"shardstream/internal/wait"
	"shardstream/stream"
)

type Config struct {
	// Dir is the node's data directory. The log uses journal/, shards/, removed/
	// and trash/ in it.
	Dir string
	// FS is the file system. The default is vfs.Disk.
	FS vfs.FS

	// JournalBudget limits the journal's size in bytes. A checkpoint begins at
	// half the budget. The default is 256 MiB.
	JournalBudget int64
	// JournalFileSize is the size of one journal file in bytes. The default is an
	// eighth of the budget, at most 128 MiB.
	JournalFileSize int64
	// Lazy makes a new log take little disk space: its first journal file is small, and it prepares standby
	// files only when it has filled two files. Until then, it has no standby file for a full disk.
	Lazy bool
	// SegmentSize is the size in bytes, before compression, at which the log seals a segment. The
	// default is 64 MiB, and the maximum 1 GiB.
	SegmentSize int64
	// SegmentAge is the age after which a segment takes no more batches, so that retention can
	// delete the segment. An eighth of the replica's retention applies instead, if it has one.
	// It is also the longest time that batches wait in a shared file. The default is 3 hours.
	SegmentAge time.Duration
	// TailCache is the target size in bytes of all batches in memory. The default is 64 MiB.
	TailCache int64
	// MaxOpenFiles limits the cache of open segment files. The default is 1024.
	MaxOpenFiles int
	// DiskReserve is the free space in bytes below which appends fail. The default
	// is 256 MiB. A negative value disables the reserve.
	DiskReserve int64
	// Borrowed returns the bytes on a folder's file system that a cache gives up as the disk fills. They
	// count as free. It may be nil.
	Borrowed func(folder string) int64
	// HasSpareCPU reports whether the node has CPU time for compression now. It must not block. By default, it always has.
	HasSpareCPU func() bool
	// Offline means that no client waits for the appends, so compression need not yield to them.
	Offline bool
	// ScrubInterval is the time over which the scrub spreads one pass over all segments,
	// across restarts. Zero disables the scrub.
	ScrubInterval time.Duration

	// Replicated means that other nodes have copies of the records. Open then takes a sector that stays
	// unreadable for damage, instead of failing (I27).
	Replicated bool
	// MustExist makes Open fail instead of creating a new log.
	MustExist bool

	// Logger receives messages about damage, recovery and a full disk. It may be
	// nil.
	Logger *slog.Logger
	// OnFatal runs once, when a disk error stops the log. The log writes nothing after that error,
	// so the process must exit (I15).
	OnFatal func(error)
	// OnSync gets the time that each journal frame took to become durable. It runs on the journal's
	// writer, so it must not block. It may be nil.
	OnSync func(time.Duration)
	// Now returns the current time. The default is time.Now.
	Now func() time.Time

	inFlight      int64         // limit on the bytes that wait for the journal
	admitWait     time.Duration // longest wait in Admit
	idleFrame     time.Duration // idle time before the writer adds an empty frame
	flushTick     time.Duration // interval between checks of the free space
	noteEvery     time.Duration // interval between notes of the journal's end
	patience      time.Duration // how long reads must fail before the records count as damaged
	acceptLoss    bool          // what is unreadable counts as damaged at once, also in Open
	spillAt       int64         // unspilled bytes at which a replica joins the spill queue
	shareBelow    int64         // unspilled bytes below which an unflushed tail is small
	sharedBudget  int64         // size of the shared files at which the mover empties them
	journalBlocks bool          // the journal compresses each run of batches, whatever the volume and the load
	mutantNoSync  bool          // skips fdatasync, to check that the tests notice
}

// Validate reports every mistake in the configuration.
func (c Config) Validate() error {
	var errs []error
	if c.Dir == "" {
		errs = append(errs, errors.New("the configuration has no Dir"))
	}
	for name, v := range map[string]int64{
		"JournalBudget": c.JournalBudget, "JournalFileSize": c.JournalFileSize, "SegmentSize": c.SegmentSize,
		"TailCache": c.TailCache, "MaxOpenFiles": int64(c.MaxOpenFiles), "SegmentAge": int64(c.SegmentAge),
		"ScrubInterval": int64(c.ScrubInterval),
	} {
		if v < 0 {
			errs = append(errs, fmt.Errorf("%s is negative", name))
		}
	}
	if c.SegmentSize > 1<<30 { // a segment's sizes have 32 bits
		errs = append(errs, errors.New("SegmentSize is above 1 GiB"))
	}
	return errors.Join(errs...)
}

func (c Config) withDefaults() Config {
	c.FS = cmp.Or[vfs.FS](c.FS, vfs.Disk{})
	c.JournalBudget = cmp.Or(c.JournalBudget, 256<<20)
	c.JournalFileSize = roundUp(cmp.Or(c.JournalFileSize, min(c.JournalBudget/8, 128<<20)))
	c.SegmentSize = cmp.Or(c.SegmentSize, 64<<20)
	c.SegmentAge = cmp.Or(c.SegmentAge, 3*time.Hour)
	c.TailCache = cmp.Or(c.TailCache, 64<<20)
	c.MaxOpenFiles = cmp.Or(c.MaxOpenFiles, 1024)
	c.DiskReserve = max(0, cmp.Or(c.DiskReserve, 256<<20))
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.OnFatal == nil {
		c.OnFatal = func(error) {}
	}
	if c.HasSpareCPU == nil {
		c.HasSpareCPU = func() bool { return true }
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	c.inFlight = cmp.Or(c.inFlight, 64<<20)
	c.admitWait = cmp.Or(c.admitWait, time.Second)
	c.idleFrame = cmp.Or(c.idleFrame, 20*time.Millisecond)
	c.flushTick = cmp.Or(c.flushTick, time.Second)
	c.noteEvery = cmp.Or(c.noteEvery, time.Second)
	c.patience = cmp.Or(c.patience, 5*c.flushTick)
	c.spillAt = cmp.Or(c.spillAt, 1<<20)
	c.shareBelow = cmp.Or(c.shareBelow, indexEvery)
	c.sharedBudget = cmp.Or(c.sharedBudget, min(4*c.JournalBudget, 1<<30))
	return c
}

// Log is the record log of one node.
type Log struct {
	cfg        Config
	fs         vfs.FS
	logger     *slog.Logger
	journal    *journal
	cache      *segCache
	io         *iosched.Scheduler // admits all I/O of records except the journal's
	recovery   RecoveryReport
	lastLost   uint64 // recovery has judged the unreadable frames up to this one
	openedAt   uint64 // number of the last frame before Open
	stop       chan struct{}
	flushNow   chan struct{}
	checkNow   chan struct{}  // wakes runCheckpoints
	unlinkNow  chan struct{}  // wakes runUnlink
	recheckNow chan struct{}  // wakes runRechecks
	background sync.WaitGroup // all goroutines except the journal's writer
	writer     sync.WaitGroup
	unverified []replicaRange // verifyNewest owns it until Close returns

	counters      counters
	recentBytes   atomic.Int64 // size of all batches in memory
	unspilled     atomic.Int64 // part of recentBytes that is not yet in a segment
	gaveUp        atomic.Bool  // damage has ended, so a checkpoint is due
	inherited     atomic.Bool  // a replica has inherited epochs, which only a manifest can store
	onIntact      atomic.Pointer[func()]
	standbyNumber atomic.Int64
	removedNumber atomic.Int64 // number of the newest entry in removed/
	closed        sync.Once

	registry
	space

	compression compression
	shared      sharedFiles
	purges      purges
	scan        fullScan

	// The lock order is flushMu, checkpointMu or compression.rewriting, sharedFiles.mu, Replica.files, Replica.mu, journal.mu.
	flushMu      semaphore // held during a round of the flusher
	checkpointMu semaphore // held during a checkpoint
	foldersMu    semaphore // keeps a stream's folder until it has a replica's folder; its holder locks only queueMu

	fewestCached int // the lowest length of cached since evict has checked all runs; flushMu guards it

	// queueMu guards the fields below. Lock it after Replica.mu, never before.
	queueMu         sync.Mutex
	spillQueue      []*Replica
	trimQueue       []*Replica
	dropQueue       []*Replica // dropped replicas that still have files
	truncationQueue []*Replica // replicas whose files do not yet reflect a cut
	hintQueue       []*Replica // replicas whose high watermark is not yet in the journal
	cached          []cachedRun
	superseded      []*supersededFile
	dirtyDirs       map[string]bool // directories that the next checkpoint must sync
}

// semaphore is a lock for as many holders as its capacity, usually one. Its holder may wait for the journal. It is a channel
// because the simulated time of testing/synctest passes while goroutines wait for a channel, but not while they wait for a
// sync.Mutex.
type semaphore chan struct{}

func (s semaphore) Lock()   { s <- struct{}{} }
func (s semaphore) Unlock() { <-s }

// IO returns the scheduler for other background I/O on the log's disk.
func (l *Log) IO() *iosched.Scheduler { return l.io }

func (l *Log) journalDir() string { return path.Join(l.cfg.Dir, "journal") }

// Open recovers the log in cfg.Dir, or creates a log if the directory has none.
func Open(cfg Config) (_ *Log, err error) {
	if err := cfg.Validate(); err != nil {
		return nil, stream.Errorf(stream.Invalid, "recordlog.Open", "%w", err)
	}
	cfg = cfg.withDefaults()
	l := &Log{
		cfg: cfg, fs: cfg.FS, logger: cfg.Logger,
		registry:     newRegistry(),
		dirtyDirs:    map[string]bool{},
		stop:         make(chan struct{}),
		flushNow:     make(chan struct{}, 1),
		checkNow:     make(chan struct{}, 1),
		unlinkNow:    make(chan struct{}, 1),
		recheckNow:   make(chan struct{}, 1),
		flushMu:      make(semaphore, 1),
		checkpointMu: make(semaphore, 1),
		foldersMu:    make(semaphore, 1),
	}
	l.io = iosched.New(l.isFlushUrgent)
	l.compression.isOffline.Store(cfg.Offline)
	l.compression.rewriting = make(semaphore, 1)
	l.compression.cores = make(semaphore, max(1, runtime.GOMAXPROCS(0)/2)) // puts need the other cores
	l.shared.files = map[uint32]*sharedFile{}
	l.shared.current.Store(1)
	l.cache = newSegCache(l, cfg.MaxOpenFiles)
	l.journal = &journal{
		log: l, fill: &frameBuf{}, other: &frameBuf{}, keep: map[uint64]bool{},
		starved: make(chan struct{}),
		wake:    make(chan struct{}, 1), freed: make(chan struct{}, 1), prepare: make(chan struct{}, 1),
	}
	l.journal.empty.Store(true)
	l.scan = fullScan{wanted: make(chan struct{}, 1), complete: make(chan struct{})}
	defer func() {
		if err != nil {
			l.cache.closeAll()
			if l.journal.file != nil {
				err = errors.Join(err, l.journal.file.Close())
			}
		}
	}()
	l.checkSpace()
	if err := l.recover(); err != nil {
		return nil, err
	}
	if err := l.createMountMarkers(); err != nil {
		return nil, err
	}
	l.openedAt = l.journal.frame
	l.resumePurge()
	l.writer.Go(l.journal.run)
	l.background.Go(func() { l.journal.runEndNotes(l.stop) })
	l.background.Go(func() { l.runRechecks(l.stop) })
	l.background.Go(func() { l.runFlusher(l.stop) })
	l.background.Go(func() { l.runCheckpoints(l.stop) })
	l.background.Go(func() { l.runMover(l.stop) })
	l.background.Go(func() { l.runCompressor(l.stop) })
	l.background.Go(func() { l.journal.prepareStandbys(l.stop) })
	l.background.Go(func() { l.runUnlink(l.stop) })
	l.background.Go(l.verifyNewest)
	if cfg.ScrubInterval > 0 {
		l.background.Go(func() { l.runScrub(l.stop) })
	}
	wait.Wake(l.journal.prepare)
	l.wakeFlusher()
	return l, nil
}

// Close makes all appended batches durable and waits for the log's goroutines.
// Later appends fail with Kind Unavailable.
func (l *Log) Close() error {
	l.closed.Do(func() {
		close(l.stop)
		l.background.Wait()
		l.logOffsets()
		l.journal.close()
		l.writer.Wait()
		l.io.JournalClosed()
		l.journal.noteLastEnd()
		l.cache.closeIdle() // unlike closeAll, it keeps the indexes for FinalCheckpoint
		l.cache.closeAll()
		if f := l.journal.file; f != nil {
			if err := f.Close(); err != nil {
				l.journal.fail(err)
			}
		}
	})
	return l.journal.err()
}

// logOffsets queues the log starts and high watermarks that have moved, so that
// they survive a clean stop. It ignores the journal's error, which Close
// returns.
func (l *Log) logOffsets() {
	for _, r := range l.Replicas() {
		r.mu.Lock()
		var ops []op
		if r.start > r.logged {
			ops = append(ops, op{key: r.key, typ: entryTrim, base: r.start})
		}
		if hw := r.hwLocked(); r.hinted && hw > r.start {
			ops = append(ops, op{key: r.key, typ: entryHW, base: hw})
		}
		if len(ops) > 0 && !r.dropped {
			_, _ = l.journal.push(ops...)
		}
		r.mu.Unlock()
	}
}

// removeDir removes a directory and its files. A missing directory is not an
// error.
func removeDir(fsys vfs.FS, dir string) error {
	entries, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := fsys.Remove(path.Join(dir, e.Name)); err != nil {
			return err
		}
	}
	return fsys.Remove(dir)
}

// mkdirDurably creates a directory and syncs its parent. It does nothing if the directory exists.
func (l *Log) mkdirDurably(dir string) error {
	if _, err := l.fs.Stat(dir); err == nil {
		return nil
	}
	if err := l.fs.Mkdir(dir); err != nil {
		return err
	}
	return l.fs.SyncDir(path.Dir(dir))
}

// inParallel calls f for each item on up to n goroutines. It stops at the first error, and returns it.
func inParallel[T any](n int, items []T, f func(T) error) error {
	var next atomic.Int64
	var workers errgroup.Group
	for range min(n, len(items)) {
		workers.Go(func() error {
			for i := next.Add(1); i <= int64(len(items)); i = next.Add(1) {
				if err := f(items[i-1]); err != nil {
					next.Store(int64(len(items)))
					return err
				}
			}
			return nil
		})
	}
	return workers.Wait()
}
