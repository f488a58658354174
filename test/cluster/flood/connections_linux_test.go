package flood

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"shardstream/test/harness/proctest"
)

// smallNode is a node with a memory limit of 256 MiB, and without authentication.
type smallNode struct {
	*proctest.Process
	endpoint  string
	transport *http.Transport // the template for its clients
}

func startSmallNode(t *testing.T, http2OverTLS bool, flags ...string) *smallNode {
	dir, n := t.TempDir(), &smallNode{transport: new(http.Transport)}
	if http2OverTLS {
		flags = append(flags, "--tls")
		n.transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: true} // the node signs its own certificate
		n.transport.ForceAttemptHTTP2 = true
	}
	cmd := exec.Command(program, "dev", "--data-dir", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0",
		"--transition-delay", "0", "--stream", "s:1")
	cmd.Args, cmd.Env = append(cmd.Args, flags...), append(os.Environ(), "GOMEMLIMIT=217MiB") // as the chart sets it
	n.Process = proctest.Start(t, "dev", filepath.Join(dir, "log"), cmd)
	n.endpoint = n.Banner(t, "endpoint")
	return n
}

// producers returns clients that each keep their own connection open.
func (n *smallNode) producers(t *testing.T, count int) (all []*http.Client) {
	for range count {
		c := &http.Client{Transport: n.transport.Clone(), Timeout: proctest.MaxWait}
		t.Cleanup(c.CloseIdleConnections)
		all = append(all, c)
	}
	return all
}

// putFromEach sends one put from each producer, without retries.
func (n *smallNode) putFromEach(t *testing.T, producers []*http.Client) {
	const workers = 20
	var running sync.WaitGroup
	for first := range workers {
		running.Go(func() {
			for i := first; i < len(producers) && !t.Failed(); i += workers {
				if err := n.put(producers[i]); err != nil {
					t.Errorf("producer %d: %v", i, err)
				}
			}
		})
	}
	running.Wait()
}

func (n *smallNode) put(c *http.Client) error {
	r, err := http.NewRequest(http.MethodPost, n.endpoint, strings.NewReader(`{"StreamName":"s","PartitionKey":"k","Data":"eA=="}`))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/x-amz-json-1.1")
	r.Header.Set("X-Amz-Target", "Kinesis_20131202.PutRecord")
	response, err := c.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, body)
	}
	return err
}

// singleConnection sends all requests over one connection, and fails once the server has closed it. An http.Transport
// can't show that, because it also drops connections itself on a busy machine.
type singleConnection struct{ net.Conn }

func (c singleConnection) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := c.SetDeadline(time.Now().Add(proctest.MaxWait)); err != nil {
		return nil, err
	}
	if err := r.Write(c); err != nil {
		return nil, err
	}
	return http.ReadResponse(bufio.NewReader(c), r)
}

func TestConnectionsThatFitInMemoryStayOpen(t *testing.T) {
	n := startSmallNode(t, false)
	var producers []*http.Client
	for len(producers) < 2500 {
		var added []*http.Client // few at a time, because a connection without a request times out
		for range 100 {
			conn, err := net.DialTimeout("tcp", strings.TrimPrefix(n.endpoint, "http://"), proctest.MaxWait)
			must(t, err)
			t.Cleanup(func() { conn.Close() })
			added = append(added, &http.Client{Transport: singleConnection{conn}})
		}
		n.putFromEach(t, added)
		producers = append(producers, added...)
	}
	n.putFromEach(t, producers)
}

func TestProducersBeyondTheConnectionLimitAreServedWithinTheMemoryLimit(t *testing.T) {
	count, protocols := 4500, map[string]bool{"http1": false}
	if long {
		count = 25_000
		protocols["http2 over TLS"] = true
	}
	for name, http2OverTLS := range protocols {
		t.Run(name, func(t *testing.T) {
			n := startSmallNode(t, http2OverTLS)
			n.putFromEach(t, n.producers(t, count))
			memory := peakMemory(t, n.Process)
			t.Logf("%d producers, peak RSS %d MiB", count, memory)
			if memory > 256 {
				t.Error("the node has exceeded its memory limit")
			}
		})
	}
}

func TestLogNamesTheConnectionLimit(t *testing.T) {
	n := startSmallNode(t, true, "--max-connections", "3")
	for _, c := range n.producers(t, 4) {
		must(t, n.put(c))
	}
	if log := n.Output(); !strings.Contains(log, "--max-connections") || !strings.Contains(log, "limit=3") {
		t.Errorf("the log does not name the limit:\n%s", log)
	}
}
