package aging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"google.golang.org/protobuf/proto"

	"shardstream/admin/health"
	"shardstream/internal/parallel"
	"shardstream/test/harness/cluster"
)

// A gauge is one quantity of one process.
type gauge struct{ quantity, role, process string }

const liveHeap = "live heap, KiB"

type sample map[gauge]float64

func (s *agingSite) sample(ctx context.Context) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	all := make(sample)
	all[gauge{"disk, KiB", "archive", "archive"}], all[gauge{"files and folders", "archive", "archive"}] = diskUse(s.Path("archive"))
	var mu sync.Mutex
	nodes := s.Nodes()
	errs := make([]error, len(nodes))
	parallel.Each(nodes, len(nodes), func(i int, n *cluster.Node) {
		note := func(quantity string, value float64) {
			mu.Lock()
			defer mu.Unlock()
			all[gauge{quantity, string(n.Role), n.Name}] = value
		}
		errs[i] = sampleProcess(ctx, n, note)
		if errs[i] == nil && n.Role == cluster.Broker {
			errs[i] = s.sampleStorage(ctx, n, note)
		}
	})
	return all, errors.Join(errs...)
}

func sampleProcess(ctx context.Context, n *cluster.Node, note func(string, float64)) error {
	var errs []error
	get := func(path string) string {
		page, err := n.Get(ctx, path)
		errs = append(errs, err)
		return page
	}
	number := func(page, name string) (value float64) {
		_, rest, _ := strings.Cut(page, "\n"+name+" ")
		if _, err := fmt.Sscan(rest, &value); err != nil {
			errs = append(errs, fmt.Errorf("%s of %s: %w", name, n.Name, err))
		}
		return value
	}
	note(liveHeap, number("\n"+get("/debug/live-heap"), "bytes")/1024)
	metrics := "\n" + get("/metrics")
	note("goroutines", number(metrics, "go_goroutines"))
	note("open files", number(metrics, "process_open_fds"))
	note("metric series", float64(strings.Count(metrics, "\n")-strings.Count(metrics, "\n#")-1))
	return errors.Join(errs...)
}

func (s *agingSite) sampleStorage(ctx context.Context, n *cluster.Node, note func(string, float64)) error {
	kib, entries := diskUse(n.Dir)
	note("disk, KiB", kib)
	note("files and folders", entries)
	view, err := health.FetchView(ctx, s.operator, []string{n.GRPC})
	if err != nil {
		return err
	}
	size := proto.Size(view.Meta.Cluster)
	for _, b := range view.Meta.Brokers {
		size += proto.Size(b)
	}
	for v := range view.Meta.All {
		size += proto.Size(v.Stream)
		for _, shard := range v.Shards {
			size += proto.Size(shard)
		}
	}
	note("metadata, bytes", float64(size))
	return nil
}

func diskUse(dir string) (kib, entries float64) {
	eachFile(dir, func(_ string, info fs.FileInfo) {
		kib += float64(info.Sys().(*syscall.Stat_t).Blocks) / 2
		entries++
	})
	return kib, entries
}

// eachFile visits the files and folders below dir, except those that vanish meanwhile.
func eachFile(dir string, visit func(path string, info fs.FileInfo)) {
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			visit(path, info)
		}
		return nil
	})
}

// keepProfiles writes what explains a growth to files whose names begin with prefix.
func (s *agingSite) keepProfiles(ctx context.Context, prefix string) (err error) {
	for _, n := range s.Nodes() {
		keep := func(name, content string) {
			err = errors.Join(err, os.WriteFile(prefix+"-"+n.Name+"-"+name, []byte(content), 0o644))
		}
		for _, file := range [][2]string{
			{"heap.pprof", "/debug/pprof/heap?gc=1"}, {"goroutines.pprof", "/debug/pprof/goroutine"}, {"metrics.txt", "/metrics"},
		} {
			page, failure := n.Get(ctx, file[1])
			err = errors.Join(err, failure)
			keep(file[0], page)
		}
		if n.Role == cluster.Broker {
			var files strings.Builder
			eachFile(n.Dir, func(path string, info fs.FileInfo) {
				fmt.Fprintln(&files, strings.TrimPrefix(path, n.Dir), info.Size())
			})
			keep("files.txt", files.String())
		}
	}
	return err
}
