package sdk

import (
	"testing"
	"testing/synctest"
	"time"

	"shardstream/internal/recordfilter"
	"shardstream/test/harness/pack"
)

func TestTailFiltersStoredAndNewRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newReadableStream(1, time.Now().Add(-time.Hour))
		for _, data := range []string{`{"n":1}`, `{"n":"2.0"}`, pack.Gzip(`{"n":3}`), `{"n":0}`, "text"} {
			f.put("k", data, time.Now().Add(-time.Minute))
		}
		go func() {
			time.Sleep(10 * time.Second)
			f.reshard(0, false, time.Now())
			f.put("k", pack.Aggregate(`k={"n":0}`, "k="+pack.Gzip(`{"n":4}`), `k={"n":5}`), time.Now())
		}()
		filter, err := recordfilter.New(recordfilter.Conditions{Where: "n > 0"})
		if err != nil {
			t.Fatal(err)
		}
		got, _ := f.run(t, &Tail{Filter: filter, Last: 2, Count: 3, Selection: Selection{Until: time.Now().Add(time.Minute)}})
		wantLines(t, got, `{"n":"2.0"} {"n":3} {"n":4}`)
	})
}
