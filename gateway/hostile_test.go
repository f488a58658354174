package gateway

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
	"shardstream/test/harness/form"
)

// These tests check that hostile or dead clients use limited resources, and
// that the gateway keeps serving other clients.

// firstRead equals transport's firstRead: the largest initial buffer of a body.
const firstRead = 3 << 19

func (e *env) dial() net.Conn {
	e.t.Helper()
	c, err := net.Dial("tcp", strings.TrimPrefix(e.url, "http://"))
	must(e.t, err)
	e.t.Cleanup(func() { c.Close() })
	return c
}

func closedByServer(t *testing.T, c net.Conn) {
	t.Helper()
	// The long deadline only turns a hang into a failure.
	must(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	if _, err := io.Copy(io.Discard, c); os.IsTimeout(err) {
		t.Fatal("the connection is still open")
	}
}

// TestHalfOpenConnections occupies all connections with stalled clients. The gateway must time them
// out and serve the next client.
func TestHalfOpenConnections(t *testing.T) {
	starts := []string{
		"",
		"P",
		"POST / HTTP/1.1\r\nHost: x\r\n",
		"PRI * HTTP/2.0\r\n\r\n",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
		"POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{",
		"POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n40\r\n{",
	}
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.MaxConnections = len(starts)
		c.HeaderTimeout, c.IdleTimeout, c.BodyGrace = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
	})
	var conns []net.Conn
	for _, s := range starts {
		c := e.dial()
		if _, err := c.Write([]byte(s)); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, c)
	}
	eventually(t, "the next client is served", func() bool { // retry, because this client can time out too on a slow machine
		resp, err := e.http.Do(e.request("Kinesis_20131202.ListStreams", "application/x-amz-json-1.1", []byte("{}")))
		if err != nil {
			return false
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK
	})
	for _, c := range conns {
		closedByServer(t, c)
	}
	e.allReleased()
}

// TestSlowloris checks that the gateway disconnects a client that trickles its header or its body.
func TestSlowloris(t *testing.T) {
	for name, start := range map[string]string{
		"header":       "POST / HTTP/1.1\r\nHost: x\r\nX: ",
		"body":         "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 10000000\r\n\r\n",
		"chunked body": "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n989680\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, func(c *Config, _ *fakeBroker) {
				c.HeaderTimeout, c.BodyGrace, c.BodyRate = 100*time.Millisecond, 100*time.Millisecond, 1<<20
			})
			c := e.dial()
			if _, err := c.Write([]byte(start)); err != nil {
				t.Fatal(err)
			}
			stopped := make(chan struct{})
			go func() { // ends when the server has closed the connection
				defer close(stopped)
				tick := time.NewTicker(5 * time.Millisecond)
				defer tick.Stop()
				for range tick.C {
					if _, err := c.Write([]byte("x")); err != nil {
						return
					}
				}
			}()
			closedByServer(t, c)
			c.Close()
			<-stopped
			e.allReleased()
		})
	}
}

// TestClientThatNeverReads checks that the gateway frees an answer's memory if the client never reads
// the answer.
func TestClientThatNeverReads(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.BodyGrace, c.BodyRate = 500*time.Millisecond, 1<<30 })
	e.broker.fill(t, e.create("s", 1), 10)
	body := fmt.Sprintf(`{"ShardIterator":%q}`, e.iterator("s", "shardId-000000000000", "TRIM_HORIZON", nil))
	c := e.dial()
	must(t, c.(*net.TCPConn).SetReadBuffer(4096))
	fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: x\r\nX-Amz-Target: Kinesis_20131202.GetRecords\r\nContent-Type: application/x-amz-json-1.1\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	// Wait until the answer starts, or the gateway resets the connection.
	if _, err := bufio.NewReader(c).Peek(1); err != nil && !errors.Is(err, syscall.ECONNRESET) {
		t.Fatal(err)
	}
	e.allReleased()
}

// TestDeclaredLengthHoldsLittleMemory checks that a request that declares a huge body but sends
// little holds only firstRead bytes.
func TestDeclaredLengthHoldsLittleMemory(t *testing.T) {
	const clients = 10
	e := newEnv(t)
	for range clients {
		c := e.dial()
		fmt.Fprintf(c, "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n{", 16<<20)
	}
	for e.g.memory.InUse() < clients*firstRead {
		must(t, t.Context().Err())
		runtime.Gosched()
	}
	if n := e.g.memory.InUse(); n != clients*firstRead {
		t.Errorf("%d bytes are reserved", n)
	}
}

// TestLargeBodiesDoNotDeadlock sends concurrent bodies that exceed the memory budget. Bodies with a
// Content-Length wait for memory. Chunked bodies already hold memory when they need more, so the
// gateway may refuse some.
func TestLargeBodiesDoNotDeadlock(t *testing.T) {
	const clients = 8
	for _, framing := range []struct {
		name, before, after string
		served              int64 // minimum number of successful requests
	}{
		{"length", "Content-Length: %d\r\n\r\n", "", clients},
		{"chunked", "Transfer-Encoding: chunked\r\n\r\n%x\r\n", "\r\n0\r\n\r\n", 1},
	} {
		t.Run(framing.name, func(t *testing.T) {
			e := newEnv(t, func(c *Config, _ *fakeBroker) {
				c.MaxBody, c.MaxInFlight, c.RequestTimeout = 4<<20, 8<<20, 5*time.Minute
			})
			body := strings.Repeat(" ", firstRead) + `{}` // needs a buffer of 4 MiB
			head := "POST / HTTP/1.1\r\nHost: x\r\nX-Amz-Target: Kinesis_20131202.ListStreams\r\nContent-Type: application/x-amz-json-1.1\r\n" + fmt.Sprintf(framing.before, len(body))
			var sending sync.WaitGroup
			var served atomic.Int64
			for range clients {
				c := e.dial()
				sending.Go(func() {
					if _, err := io.WriteString(c, head+body+framing.after); err != nil {
						return
					}
					if r, err := http.ReadResponse(bufio.NewReader(c), nil); err == nil && r.StatusCode == http.StatusOK {
						served.Add(1)
					}
				})
			}
			sending.Wait()
			if n := served.Load(); n < framing.served {
				t.Errorf("%d of %d are served", n, clients)
			}
		})
	}
}

// TestBodiesOfOneConnectionDoNotDeadlock checks that bodies that wait for memory do not fill their
// HTTP/2 connection's window. The bodies that hold the memory need that window. The gateway lets 64
// MiB wait and refuses the rest.
func TestBodiesOfOneConnectionDoNotDeadlock(t *testing.T) {
	const requests = 70
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.MaxBody, c.MaxInFlight, c.RequestTimeout, c.BodyGrace = firstRead, firstRead, 5*time.Minute, time.Hour
	}).overH2C()
	e.ok("ListStreams", m{}) // opens the connection
	must(t, e.g.memory.Acquire(t.Context(), e.g.memory.Size))
	body := make([]byte, 1<<20+2) // malformed, so that the gateway reads it but spends no time parsing
	var sending sync.WaitGroup
	var served, refused atomic.Int32
	for range requests {
		sending.Go(func() {
			if e.do(e.request("Kinesis_20131202.ListStreams", "application/x-amz-json-1.1", body)).status == http.StatusBadRequest {
				served.Add(1)
			} else {
				refused.Add(1)
			}
		})
	}
	eventually(t, "all requests have arrived", func() bool { return e.g.memory.Waiting()+int(refused.Load()) == requests })
	e.g.memory.Release(e.g.memory.Size)
	sending.Wait()
	if n := served.Load(); n != 64 {
		t.Errorf("%d requests are served, want 64", n)
	}
}

// TestSlowClientsLeaveRoom checks that puts and gets work while other clients stall on large bodies.
func TestSlowClientsLeaveRoom(t *testing.T) {
	const clients = 10
	head := "POST / HTTP/1.1\r\nHost: x\r\nX-Amz-Target: Kinesis_20131202.%s\r\nContent-Type: application/x-amz-json-1.1\r\n"
	for name, request := range map[string]func(iterator string) string{
		"sending": func(string) string {
			return fmt.Sprintf(head, "PutRecords") + fmt.Sprintf("Content-Length: %d\r\n\r\n", 16<<20) + strings.Repeat(" ", firstRead+1)
		},
		"sending chunks": func(string) string {
			return fmt.Sprintf(head, "PutRecords") + fmt.Sprintf("Transfer-Encoding: chunked\r\n\r\n%x\r\n", 16<<20) + strings.Repeat(" ", firstRead+1)
		},
		"taking": func(iterator string) string {
			body := fmt.Sprintf(`{"ShardIterator":%q}`, iterator)
			return fmt.Sprintf(head, "GetRecords") + fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(body), body)
		},
	} {
		t.Run(name, func(t *testing.T) {
			e := newEnv(t, func(c *Config, _ *fakeBroker) {
				c.MaxInFlight, c.BodyGrace, c.RequestTimeout = 64<<20, time.Hour, time.Minute
			})
			e.ok("CreateStream", m{"StreamName": "s", "ShardCount": 1, "MaxRecordSizeInKiB": 10240})
			e.callCBOR("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": make([]byte, 1<<20-10)})
			text := request(e.iterator("s", "0", "LATEST", nil))
			// The slow clients read one large record. If they read several, a busy gateway could
			// return so few that the answers fit the sockets' buffers and hold no memory.
			e.callCBOR("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": make([]byte, 10<<20-100)})
			var slow sync.WaitGroup
			defer slow.Wait()
			for range clients {
				c := e.dial()
				defer c.Close()
				must(t, c.(*net.TCPConn).SetReadBuffer(4096))
				slow.Go(func() { _, _ = io.WriteString(c, text) }) // the gateway may block or refuse the write
			}
			eventually(t, "large bodies hold their whole share", func() bool { return e.g.memory.InUse() >= 48<<20 })
			if a := e.callCBOR("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": make([]byte, 500<<10)}); a.status != 200 {
				t.Errorf("put: %d %s", a.status, a.raw)
			}
			if a := e.callCBOR("GetRecords", m{"ShardIterator": e.iterator("s", "0", "TRIM_HORIZON", nil), "Limit": 1}); a.status != 200 {
				t.Errorf("get: %d %s", a.status, a.raw)
			}
		})
	}
}

// TestReadsShareMemory lets many consumers catch up while no memory is free for answers. The records
// that they have read must fit the Reads budget.
func TestReadsShareMemory(t *testing.T) {
	const clients = 50
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.MaxInFlight, c.RequestTimeout = 16<<20, time.Minute })
	e.create("s", 1)
	for range 10 {
		e.callCBOR("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": make([]byte, 1<<20-10)})
	}
	from := e.iterator("s", "0", "TRIM_HORIZON", nil)
	if err := e.g.memory.Acquire(t.Context(), e.g.memory.Size); err != nil { // block all answers
		t.Fatal(err)
	}
	var consumers sync.WaitGroup
	for range clients {
		consumers.Go(func() {
			if a := e.callCBOR("GetRecords", m{"ShardIterator": from, "Limit": 3}); a.status != 200 || len(a.body["Records"].([]any)) == 0 {
				t.Errorf("%d %.200s", a.status, a.raw)
			}
		})
	}
	eventually(t, "all consumers wait", func() bool { return e.g.memory.Waiting()+e.g.service.ReadMemory.Reads.Waiting() == clients })
	read := int64(0)
	e.broker.mu.Lock()
	for _, r := range e.broker.reads {
		read += int64(r.MaxBytes)
	}
	e.broker.mu.Unlock()
	e.g.memory.Release(e.g.memory.Size)
	consumers.Wait()
	if read > e.g.service.ReadMemory.Reads.Size {
		t.Errorf("consumers that wait may have read %d bytes, want at most %d", read, e.g.service.ReadMemory.Reads.Size)
	}
}

// TestReadsThatHangDelayNoPuts checks that reads that hang at a broker do not use the memory that
// puts need.
func TestReadsThatHangDelayNoPuts(t *testing.T) {
	const clients = 20
	hanging, goOn := atomic.Int32{}, make(chan struct{})
	e := newEnv(t, func(c *Config, b *fakeBroker) {
		c.MaxInFlight, c.RequestTimeout = 16<<20, time.Minute
		c.Data = func(node, address string) (pb.DataClient, error) {
			data, err := b.data(node, address)
			return hangingReads{data, &hanging, goOn}, err
		}
	})
	e.create("s", 1)
	from := e.iterator("s", "0", "TRIM_HORIZON", nil)
	var consumers sync.WaitGroup
	for range clients {
		consumers.Go(func() { e.callCBOR("GetRecords", m{"ShardIterator": from}) })
	}
	eventually(t, "all consumers wait", func() bool {
		return int(hanging.Load())+e.g.memory.Waiting()+e.g.service.ReadMemory.Reads.Waiting() == clients
	})
	if a := e.callCBOR("PutRecord", m{"StreamName": "s", "PartitionKey": "k", "Data": make([]byte, 500<<10)}); a.status != 200 {
		t.Errorf("%d %.200s", a.status, a.raw)
	}
	close(goOn)
	consumers.Wait()
}

// hangingReads blocks each Read until goOn is closed.
type hangingReads struct {
	pb.DataClient
	hanging *atomic.Int32
	goOn    <-chan struct{}
}

func (d hangingReads) Read(ctx context.Context, in *pb.ReadRequest, o ...grpc.CallOption) (*pb.ReadResponse, error) {
	d.hanging.Add(1)
	select {
	case <-d.goOn:
		return d.DataClient.Read(ctx, in, o...)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// TestReadsWithoutALeaderHoldNoMemory checks that reads that wait for a leader release their memory,
// because reads of other shards need it.
func TestReadsWithoutALeaderHoldNoMemory(t *testing.T) {
	const clients = 20 // more reads than fit in the budget at once
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.MaxInFlight, c.RequestTimeout = 16<<20, time.Minute })
	e.create("s", 1)
	from := e.iterator("s", "0", "TRIM_HORIZON", nil)
	setKind := func(k stream.Kind) {
		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		e.broker.onRead = func(stream.ShardID) stream.Kind { return k }
	}
	setKind(stream.Unavailable)
	var consumers sync.WaitGroup
	for i := range clients {
		consumers.Go(func() {
			if a := e.callCBOR("GetRecords", m{"ShardIterator": from, "Limit": i + 1}); a.status != 200 {
				t.Errorf("%d %.200s", a.status, a.raw)
			}
		})
	}
	eventually(t, "all consumers have asked the leader", func() bool {
		e.broker.mu.Lock()
		defer e.broker.mu.Unlock()
		asked := make(map[uint32]bool)
		for _, r := range e.broker.reads {
			asked[r.MaxRecords] = true
		}
		return len(asked) == clients
	})
	setKind(0)
	consumers.Wait()
}

// TestDistinctNamesCostNothing checks that unknown stream names, operations, services and regions
// create no metric series or map entries. With SHARDSTREAM_LONG, the test uses a million names.
func TestDistinctNamesCostNothing(t *testing.T) {
	form.Slow(t)
	count := 5_000
	if form.Long() {
		count = 1_000_000
	}
	registry := prometheus.NewRegistry()
	e := newEnv(t, func(c *Config, _ *fakeBroker) { c.Registerer = registry })
	h := e.g.Handler()
	name := func(i int) string { return fmt.Sprintf("%0128d", i) }
	round := func(from, to int) {
		for i := from; i < to; i++ {
			n := name(i)
			for target, body := range map[string]string{
				"Kinesis_20131202.PutRecord":             `{"StreamName":"` + n + `","PartitionKey":"k","Data":""}`,
				"Kinesis_20131202.DescribeStreamSummary": `{"StreamName":"` + n + `"}`,
				"Kinesis_20131202." + n:                  `{}`,
				n + ".PutRecord":                         `{}`,
			} {
				r := httptest.NewRequest(http.MethodPost, "/"+n, bytes.NewReader([]byte(body)))
				r.Header.Set("X-Amz-Target", target)
				r.Header.Set("Content-Type", typeJSON)
				r.Header.Set("Authorization", "AWS4-HMAC-SHA256 Credential=k/20261124/r"+n[100:]+"/kinesis/aws4_request")
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				if w.Code != http.StatusBadRequest {
					t.Fatalf("%s: %d %s", target, w.Code, w.Body)
				}
			}
		}
	}
	series := func() (n int) {
		families, err := registry.Gather()
		must(t, err)
		for _, f := range families {
			n += len(f.Metric)
		}
		return n
	}
	heap := func() uint64 {
		runtime.GC()
		runtime.GC() // sync.Pool needs two collections to free its buffers
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return s.HeapAlloc
	}
	const first = 100
	round(0, first)
	seriesBefore, heapBefore := series(), heap()
	round(first, count)
	if n := series(); n != seriesBefore {
		t.Errorf("%d series after %d names, %d after %d", seriesBefore, first, n, count)
	}
	// A map of the names alone would take 128 bytes for each.
	if grown := int64(heap()) - int64(heapBefore); grown > int64(count)*64 {
		t.Errorf("the heap has grown by %d bytes over %d names", grown, count)
	}
}

// TestStalledBodyGetsNoAnswer checks that a body that times out gets no answer. A 400 would stop the
// SDK from retrying.
func TestStalledBodyGetsNoAnswer(t *testing.T) {
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.BodyGrace, c.BodyRate = 50*time.Millisecond, 1<<20
	})
	c := e.dial()
	defer c.Close()
	head := "POST / HTTP/1.1\r\nHost: x\r\nX-Amz-Target: Kinesis_20131202.PutRecord\r\nContent-Type: application/x-amz-json-1.1\r\nContent-Length: 100000\r\n\r\n{"
	if _, err := c.Write([]byte(head)); err != nil {
		t.Fatal(err)
	}
	if out, _ := io.ReadAll(c); len(out) > 0 {
		t.Errorf("answered %q", out)
	}
	e.allReleased()
}
