package gateway

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"shardstream/test/harness/pack"
)

func TestGzipBodies(t *testing.T) {
	e := newSignedEnv(t)
	e.create("orders", 1)
	put := func(stream, data string) []byte {
		b, _ := json.Marshal(m{"StreamName": stream, "Records": []m{{"PartitionKey": "k", "Data": []byte(data)}}})
		return b
	}
	send := func(e *env, body []byte) answer {
		return e.do(e.request("Kinesis_20131202.PutRecords", "application/x-amz-json-1.1", body, "Content-Encoding", "gzip"))
	}
	small, large := pack.Gzip(put("orders", "a")), strings.Repeat("x", 1<<20)
	badSum := bytes.Clone(small)
	badSum[len(badSum)-5] ^= 1
	for _, c := range []struct {
		name, key string
		body      []byte
		status    int
		code      any
	}{
		{"small", "WRITER", small, 200, nil},
		{"large", "WRITER", pack.Gzip(append(put("orders", large), bytes.Repeat([]byte(" "), 2<<20)...)), 200, nil},
		{"plain, with the header", "WRITER", put("orders", "b"), 200, nil},
		{"another stream", "WRITER", pack.Gzip(put("other", "c")), 400, "AccessDeniedException"},
		{"unknown key", "NOBODY", small, 400, "UnrecognizedClientException"},
		{"cut off", "WRITER", small[:len(small)-4], 400, "SerializationException"},
		{"wrong checksum", "WRITER", badSum, 400, "SerializationException"},
		{"only the mark", "WRITER", small[:2], 400, "SerializationException"},
		{"empty", "WRITER", pack.Gzip([]byte{}), 400, "SerializationException"},
		{"a gigabyte", "WRITER", bytes.Repeat(pack.Gzip(make([]byte, 1<<20)), 1<<10), 413, "ValidationException"},
	} {
		if a := send(e.as(c.key), c.body); a.status != c.status || a.body["__type"] != c.code {
			t.Errorf("%s: %d %s", c.name, a.status, a.raw)
		}
	}
	if a := send(e.overH2C(), pack.Gzip(put("orders", "d"))); a.status != 200 {
		t.Errorf("HTTP/2: %d %s", a.status, a.raw)
	}
	if got := dataOf(t, e.read(e.iterator("orders", "0", "TRIM_HORIZON", nil), nil)); got != "a "+large+" b d" {
		t.Errorf("the stream has %d bytes: %.20s", len(got), got)
	}
	e.allReleased()
}

// A body of unknown length would reserve the largest size, and be refused if that is not free.
func TestGzipBodyReservesItsOwnSize(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.MaxInFlight = 16 << 20 })
	body := pack.Gzip(append([]byte("{}"), bytes.Repeat([]byte(" "), 2<<20)...))
	if a := e.do(e.request("Kinesis_20131202.ListStreams", "application/x-amz-json-1.1", body, "Content-Encoding", "gzip")); a.status != 200 {
		t.Errorf("%d %s", a.status, a.raw)
	}
	e.allReleased()
}
