package raftfsm

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"shardstream/internal/durable"
	"shardstream/stream"
)

// snapStore keeps raft's snapshots, one file each in a directory:
//
//	magic "SHSNAP01" | n u32 | n bytes of JSON: snapMeta | CRC32C u32 over these
//	the snapshot, as raft sends it to other nodes
//	CRC32C u32 over everything before
//
// Numbers are big-endian. snapStore replaces raft.FileSnapshotStore, which has no checksum on its
// metadata and lets raft fall back to an older snapshot. Here, a damaged file is an error.
type snapStore struct {
	dir   string
	spend Spender
	fatal func(error)              // receives damage and permanent write errors (I15)
	saved func(index, term uint64) // called after each new snapshot; may be nil
	begun atomic.Uint64            // numbers the temporary files, because two snapshots can have the same id
}

var _ raft.SnapshotStore = (*snapStore)(nil)

const (
	snapMagic  = "SHSNAP01"
	snapSuffix = ".snap"
	tmpSuffix  = ".tmp"
	snapRetain = 2
	maxMeta    = 1 << 20 // limit on the header's JSON, in bytes
)

// snapMeta is the JSON part of a snapshot's header.
type snapMeta struct {
	Version            raft.SnapshotVersion
	Index, Term        uint64
	Configuration      raft.Configuration
	ConfigurationIndex uint64
}

// openSnapStore opens or creates the directory. It removes unfinished snapshots
// and verifies all others.
func openSnapStore(dir string, fatal func(error)) (*snapStore, error) {
	if err := makeDir(dir); err != nil {
		return nil, err
	}
	s := &snapStore{dir: dir, fatal: fatal}
	names, err := s.names(tmpSuffix)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	if names, err = s.names(snapSuffix); err != nil {
		return nil, err
	}
	for _, name := range names {
		f, err := s.open(name)
		if err != nil {
			return nil, err
		}
		if err := f.Close(); err != nil {
			return nil, err
		}
	}
	// The previous process may have ended between a snapshot's rename and the sync.
	return s, durable.SyncDir(dir)
}

// makeDir is like os.MkdirAll, which would report a failed stat as "file exists".
func makeDir(dir string) error {
	err := os.Mkdir(dir, 0o700)
	switch {
	case errors.Is(err, os.ErrExist):
		return nil
	case errors.Is(err, os.ErrNotExist):
		return os.MkdirAll(dir, 0o700)
	}
	return err
}

// names returns the files with the suffix, the newest snapshot first.
func (s *snapStore) names(suffix string) ([]string, error) {
	files, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, f := range files {
		if strings.HasSuffix(f.Name(), suffix) {
			names = append(names, f.Name())
		}
	}
	slices.Reverse(names)
	return names, nil
}

// snapName returns a snapshot's file name. The names sort by term and then by
// index.
func snapName(term, index uint64) string {
	return fmt.Sprintf("%016x-%016x%s", term, index, snapSuffix)
}

// List returns the snapshots, the newest first.
func (s *snapStore) List() ([]*raft.SnapshotMeta, error) {
	names, err := s.names(snapSuffix)
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, name := range names {
		f, err := os.Open(filepath.Join(s.dir, name))
		if err != nil {
			return nil, err
		}
		meta, _, err := readSnapHead(f, name)
		if err := errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		metas = append(metas, meta)
	}
	return metas, nil
}

// Open verifies a whole snapshot and returns its contents.
func (s *snapStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	f, err := s.open(id)
	if err != nil {
		wasRemoved := errors.Is(err, os.ErrNotExist) && s.isSuperseded(id)
		if !temporary(err) && !wasRemoved {
			s.fatal(err)
		}
		return nil, nil, err
	}
	return f.meta, f, nil
}

// snapFile reads the contents of a verified snapshot.
type snapFile struct {
	io.Reader
	io.Closer
	meta *raft.SnapshotMeta
}

func (s *snapStore) open(id string) (_ *snapFile, err error) {
	path := filepath.Join(s.dir, id)
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = file.Close()
		}
	}()
	meta, head, err := readSnapHead(file, id)
	if err != nil {
		return nil, err
	}
	if want := snapName(meta.Term, meta.Index); id != want {
		return nil, corrupt(path, "it holds the snapshot %s", want)
	}
	sum := crc32.New(castagnoli)
	if _, err := io.Copy(sum, io.NewSectionReader(file, 0, head+meta.Size)); err != nil {
		return nil, err
	}
	var want [4]byte
	if _, err := file.ReadAt(want[:], head+meta.Size); err != nil {
		return nil, err
	}
	if binary.BigEndian.Uint32(want[:]) != sum.Sum32() {
		return nil, corrupt(path, "it fails its checksum")
	}
	body := io.NewSectionReader(file, head, meta.Size)
	return &snapFile{Reader: bufio.NewReader(body), Closer: file, meta: meta}, nil
}

// readSnapHead returns a snapshot's metadata and the size of its header in
// bytes.
func readSnapHead(f *os.File, id string) (*raft.SnapshotMeta, int64, error) {
	info, err := f.Stat()
	if err != nil {
		return nil, 0, err
	}
	start := make([]byte, len(snapMagic)+4)
	if _, err := io.ReadFull(f, start); err != nil {
		return nil, 0, corrupt(f.Name(), "header: %w", err)
	}
	n := binary.BigEndian.Uint32(start[len(snapMagic):])
	if string(start[:len(snapMagic)]) != snapMagic || n > maxMeta {
		return nil, 0, corrupt(f.Name(), "it does not begin like a snapshot")
	}
	rest := make([]byte, n+4)
	if _, err := io.ReadFull(f, rest); err != nil {
		return nil, 0, corrupt(f.Name(), "header: %w", err)
	}
	text := rest[:n]
	if crc32.Update(crc32.Checksum(start, castagnoli), castagnoli, text) != binary.BigEndian.Uint32(rest[n:]) {
		return nil, 0, corrupt(f.Name(), "its header fails its checksum")
	}
	var m snapMeta
	if err := json.Unmarshal(text, &m); err != nil {
		return nil, 0, corrupt(f.Name(), "header: %w", err)
	}
	head := int64(len(start) + len(rest))
	size := info.Size() - head - 4
	if size < 0 {
		return nil, 0, corrupt(f.Name(), "it is too short")
	}
	return &raft.SnapshotMeta{
		Version: m.Version, ID: id, Index: m.Index, Term: m.Term,
		Configuration: m.Configuration, ConfigurationIndex: m.ConfigurationIndex, Size: size,
	}, head, nil
}

// Create begins a snapshot, which becomes visible when its sink closes.
func (s *snapStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	text, err := json.Marshal(snapMeta{version, index, term, configuration, configurationIndex})
	if err != nil {
		return nil, err
	}
	id := snapName(term, index)
	f, err := os.OpenFile(filepath.Join(s.dir, fmt.Sprint(s.begun.Add(1), tmpSuffix)), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, s.fail(err)
	}
	k := &snapSink{store: s, id: id, index: index, term: term, file: f, sum: crc32.New(castagnoli)}
	k.out = bufio.NewWriterSize(io.MultiWriter(spendingWriter{f, s.spend}, k.sum), 64<<10)
	head := binary.BigEndian.AppendUint32([]byte(snapMagic), uint32(len(text)))
	head = append(head, text...)
	head = binary.BigEndian.AppendUint32(head, crc32.Checksum(head, castagnoli))
	if _, err := k.Write(head); err != nil {
		return nil, errors.Join(err, k.Cancel())
	}
	return k, nil
}

// fail wraps a write error and stops the node, unless the error is temporary.
func (s *snapStore) fail(err error) error {
	err = stream.Errorf(stream.Internal, "raftfsm", "snapshot: %w", err)
	if !temporary(err) {
		s.fatal(err)
	}
	return err
}

// temporary reports whether err indicates a shortage of disk space or of file descriptors. Raft then
// skips the snapshot and tries again later.
func temporary(err error) bool {
	return slices.ContainsFunc([]error{syscall.ENOSPC, syscall.EDQUOT, syscall.EMFILE, syscall.ENFILE}, func(e error) bool { return errors.Is(err, e) })
}

type snapSink struct {
	store *snapStore
	id    string
	index uint64
	term  uint64
	file  *os.File
	sum   hash.Hash32
	out   *bufio.Writer
	done  bool
}

// ID returns the id that snapStore.Open accepts.
func (k *snapSink) ID() string { return k.id }

func (k *snapSink) Write(p []byte) (int, error) {
	n, err := k.out.Write(p)
	if err != nil {
		return n, k.store.fail(err)
	}
	return n, nil
}

// Close makes the snapshot durable and visible. It keeps only the newest
// snapRetain snapshots.
func (k *snapSink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	err := k.out.Flush()
	if err == nil {
		_, err = spendingWriter{k.file, k.store.spend}.Write(binary.BigEndian.AppendUint32(nil, k.sum.Sum32()))
	}
	if err == nil {
		err = k.file.Sync()
	}
	if err := errors.Join(err, k.file.Close()); err != nil {
		return errors.Join(k.store.fail(err), os.Remove(k.file.Name()))
	}
	if err := os.Rename(k.file.Name(), filepath.Join(k.store.dir, k.id)); err != nil {
		return k.store.fail(err)
	}
	if err := durable.SyncDir(k.store.dir); err != nil {
		return k.store.fail(err)
	}
	if k.store.saved != nil {
		k.store.saved(k.index, k.term)
	}
	if err := k.store.keepNewest(snapRetain); err != nil {
		return k.store.fail(err)
	}
	return nil
}

// keepNewest removes all snapshots but the newest n.
func (s *snapStore) keepNewest(n int) error {
	names, err := s.names(snapSuffix)
	for i := n; err == nil && i < len(names); i++ {
		if err = os.Remove(filepath.Join(s.dir, names[i])); errors.Is(err, os.ErrNotExist) {
			err = nil // a concurrent call has removed the file
		}
	}
	return err
}

// isSuperseded reports whether a newer snapshot exists, so that keepNewest may have removed this one.
func (s *snapStore) isSuperseded(id string) bool {
	names, _ := s.names(snapSuffix) // an error proves nothing
	return len(names) > 0 && names[0] > id
}

func (k *snapSink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	return errors.Join(k.file.Close(), os.Remove(k.file.Name()))
}
