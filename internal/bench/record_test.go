package bench

import (
	"encoding/base64"
	"encoding/json"
	"slices"
	"testing"

	"github.com/klauspost/compress/zstd"

	"shardstream/internal/bench/client"
)

// sentData returns the records of two requests from each of two writers.
func sentData(t *testing.T, f *client.Format) (data [][]byte) {
	target, _ := client.NewTarget("http://127.0.0.1")
	for writer := range uint32(2) {
		put := target.NewPut(f, "s", writer, 10, 20)
		for range 2 {
			put.Next(0)
			var in struct{ Records []struct{ Data []byte } }
			if err := json.Unmarshal(put.Body(), &in); err != nil {
				t.Fatal(err)
			}
			for _, r := range in.Records {
				data = append(data, r.Data)
			}
		}
	}
	return data
}

func TestRandomRecordsDoNotCompress(t *testing.T) {
	var all []byte
	for range 2 {
		for _, data := range sentData(t, client.NewFormat(1024)) {
			all = append(all, data[client.StampSize:]...)
		}
	}
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if packed := encoder.EncodeAll(all, nil); len(packed) < len(all) {
		t.Errorf("%d bytes compress to %d", len(all), len(packed))
	}
}

func TestRecordsAreRecognised(t *testing.T) {
	for _, size := range []int{40, 41, 42, 1024} {
		f := client.NewFormat(size)
		sent := sentData(t, f)
		stamp := sent[0][:client.StampSize]
		for name, c := range map[string]struct {
			data    []byte
			corrupt bool
		}{
			"as sent":  {sent[0], false},
			"cut":      {sent[0][:size-1], true},
			"mixed up": {slices.Concat(stamp, sent[1][client.StampSize:]), true},
		} {
			data := base64.StdEncoding.AppendEncode(nil, c.data)
			if _, ours := f.Read(data); !ours || f.IsCorrupt(data) != c.corrupt {
				t.Errorf("%d bytes, %s: ours %v, corrupt %v", size, name, ours, f.IsCorrupt(data))
			}
		}
	}
}
