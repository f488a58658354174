package backup

import (
	"context"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"shardstream/internal/shardread"
	"shardstream/stream"
)

// pausing is a source whose run waits for a function before it reads the first records from an offset on.
type pausing struct {
	*synthetic
	from      uint64
	meanwhile func()
}

func pauseAt(s *synthetic, from uint64, meanwhile func()) pausing {
	return pausing{s, from, sync.OnceFunc(meanwhile)}
}

func (s pausing) Read(ctx context.Context, id stream.ShardID, from uint64, bytes int, _ ...grpc.CallOption) (shardread.Response, error) {
	if from >= s.from {
		s.meanwhile()
	}
	return s.synthetic.Read(ctx, id, from, bytes)
}

// backUpLater makes a backup whose time is after that of all objects so far.
func backUpLater(t *testing.T, b *memory, s Source) Result {
	passed(t, time.Now().UnixMilli())
	return backUp(t, b, s)
}

func TestPruneKeepsABackupThatOvertookASlowRun(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t), newMemory()
	s.grow()
	backUp(t, b, s)
	s.grow()
	s.grow()
	var fast Result
	was := s.content()
	slow := backUpLater(t, b, pauseAt(s, 1, func() {
		fast = backUpLater(t, b, s)
		s.start[first] = 2
	}))
	pruneBefore(t, b, backUpLater(t, b, s), slow.Name)
	s.check(t, b, fast.Name, was)
}

func TestVerifyReplacesAPackWhoseNumberAnotherRunHasUsed(t *testing.T) {
	t.Parallel()
	s, b := newSynthetic(t), newMemory()
	backUp(t, b, s)
	s.grow()
	var fast Result
	backUpLater(t, b, pauseAt(s, 0, func() {
		s.grow()
		fast = backUpLater(t, b, s)
	}))
	isOfFast := func(o stored) bool { return strings.Contains(path.Base(o.Key), "_"+fast.manifest.Runs[1]+"_") }
	b.objects = slices.DeleteFunc(b.objects, isOfFast)
	r, err := Create(t.Context(), b, s, Options{AuditAll: true}, new(Progress))
	must(t, err)
	warns(t, r, "objects are missing")
	s.check(t, b, r.Name, s.content())
}

func TestRunsWithVerifyFindAllUnusedObjects(t *testing.T) {
	defer func(was int) { auditedObjects = was }(auditedObjects)
	auditedObjects = 2
	s, b := newSynthetic(t, 4), newMemory()
	s.grow()
	backUp(t, b, s)
	objects, err := b.List(t.Context(), recordsDir)
	must(t, err)
	halfWritten := objects[0].Key + ".tmp123" // as a killed run leaves it in a directory
	must(t, b.Put(t.Context(), halfWritten, []byte("records")))
	for range objects {
		r, err := Create(t.Context(), b, s, Options{AuditAll: true}, new(Progress))
		must(t, err)
		_, err = Prune(t.Context(), b, r, time.Now().Add(2*storeClockSlack), false)
		must(t, err)
	}
	if rest, _ := b.List(t.Context(), recordsDir); !slices.Equal(rest, objects) {
		t.Errorf("the location has %v, want %v", rest, objects)
	}
}
