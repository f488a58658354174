package recordlog

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"shardstream/test/harness/memfs"
)

func TestPutWaitsForASaturatedDiskWithinItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := memfs.New()
		cfg := small(fs)
		cfg.inFlight = 1000
		l := open(t, cfg)
		r := create(t, l, key(1))
		release := holdSyncs(fs)
		defer release()
		var x results
		must(t, r.Append(batch(r.key.Shard, 1, 0, 1, 1, 900), x.want("")))
		time.AfterFunc(3*time.Second, release)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		must(t, l.Admit(ctx, 900))
		x.wg.Wait()
	})
}
