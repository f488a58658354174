package support

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"shardstream/internal/parallel"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

const (
	processesAtOnce = 32
	partTimeout     = 30 * time.Second
	maxPart         = 256 << 20 // bytes after decompression
)

// Process is a broker or a gateway to ask.
type Process struct {
	Dir string // its folder in the bundle; see Dir
	// Collect calls the process's Source.Collect.
	Collect func(ctx context.Context, part Part, d time.Duration) ([]byte, error)
}

var unsafeInName = regexp.MustCompile(`[^\w.-]|^\.`)

// Dir returns the folder of a process. A node's name can't lead out of the bundle.
func Dir(kind, name string) string { return kind + "/" + unsafeInName.ReplaceAllString(name, "_") }

// Bundle writes a tar.gz archive. Its methods are safe for concurrent use.
type Bundle struct {
	root string

	mu      sync.Mutex
	gzip    *gzip.Writer
	tar     *tar.Writer
	files   int
	missing []string
	err     error // the first failed write
}

// NewBundle returns a bundle whose files are in the folder root. The caller must call Close.
func NewBundle(w io.Writer, root string) *Bundle {
	z := gzip.NewWriter(w)
	return &Bundle{root: root, gzip: z, tar: tar.NewWriter(z)}
}

// Add adds a file. If err is not nil, it lists the file as missing instead.
func (b *Bundle) Add(name string, content []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.missing = append(b.missing, name+": "+redact(strings.Join(strings.Fields(err.Error()), " ")))
		return
	}
	b.files++
	b.write(name, content)
}

func (b *Bundle) write(name string, content []byte) {
	if b.err == nil {
		b.err = b.tar.WriteHeader(&tar.Header{Name: path.Join(b.root, name), Mode: 0o600, Size: int64(len(content)), ModTime: time.Now()})
	}
	if b.err == nil {
		_, b.err = b.tar.Write(content)
	}
}

// AddMessage adds a message as JSON.
func (b *Bundle) AddMessage(name string, m proto.Message) {
	text, err := protojson.MarshalOptions{Multiline: true}.Marshal(m)
	b.Add(name, text, err)
}

// AddMetadata adds the metadata without any field of type bytes. Those are the token key and the
// wrapped data keys, and a future key will have that type too.
func (b *Bundle) AddMetadata(name string, v *metadata.View) {
	all := &pb.MetadataEvent{Index: v.Index, Cluster: v.Cluster, Brokers: v.Brokers}
	for _, name := range v.AllNames() {
		s := v.StreamByName(name)
		all.Streams, all.Shards = append(all.Streams, s.Stream), append(all.Shards, s.Shards...)
	}
	all = proto.CloneOf(all) // a view is immutable
	Withhold(all)
	eachMessage(all, func(m protoreflect.Message) {
		m.Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
			if f.Kind() == protoreflect.BytesKind || (f.IsMap() && f.MapValue().Kind() == protoreflect.BytesKind) {
				m.Clear(f)
			}
			return true
		})
	})
	b.AddMessage(name, all)
}

// AddProcesses adds all parts of the processes. d is the length of the CPU profile, and the minimum
// time between the two readings of the metrics.
func (b *Bundle) AddProcesses(ctx context.Context, processes []Process, d time.Duration) {
	parallel.Each(processes, processesAtOnce, func(_ int, p Process) { b.addProcess(ctx, p, d) })
}

func (b *Bundle) addProcess(ctx context.Context, p Process, d time.Duration) {
	add := func(file string, part Part) {
		content, err := p.fetch(ctx, part, d)
		b.Add(p.Dir+"/"+file, content, err)
	}
	version, err := p.fetch(ctx, Version, d)
	if err != nil {
		b.Add(p.Dir, nil, err) // the other parts would each wait for the same failure
		return
	}
	b.Add(p.Dir+"/version.json", version, nil)
	add("settings.json", Settings)
	add("log.txt", Log)
	add("goroutines.txt", Goroutines)
	add("heap.pprof", Heap)
	add("metrics-1.txt", Metrics)
	second := time.Now().Add(d)
	add("cpu.pprof", CPU)
	_ = wait.For(ctx, time.Until(second)) // if ctx has ended, the next part fails
	add("metrics-2.txt", Metrics)
}

func (p Process) fetch(ctx context.Context, part Part, d time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout)
	defer cancel()
	asked := time.Now()
	packed, err := p.Collect(ctx, part, d)
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	var content bytes.Buffer
	if part == Metrics { // rates need the time between the two readings
		fmt.Fprintf(&content, "# read at %s\n", asked.UTC().Format(time.RFC3339Nano))
	}
	if n, err := content.ReadFrom(io.LimitReader(r, maxPart)); err != nil || n == maxPart {
		return nil, errors.Join(errors.New("the response is corrupt or too large"), err)
	}
	return content.Bytes(), nil
}

// Close adds missing.txt and ends the archive. It returns the number of the other files, and the lines
// of missing.txt.
func (b *Bundle) Close() (files int, missing []string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	slices.Sort(b.missing)
	var text []byte
	for _, line := range b.missing {
		text = append(text, line+"\n"...)
	}
	b.write("missing.txt", text)
	if b.err != nil {
		return 0, nil, b.err
	}
	if err := b.tar.Close(); err != nil {
		return 0, nil, err
	}
	return b.files, b.missing, b.gzip.Close()
}
