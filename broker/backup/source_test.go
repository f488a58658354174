package backup

import (
	"crypto/rand"
	"io"
	"net"
	"testing"
	"time"

	"shardstream/admin"
	"shardstream/stream"
)

// slowWriter passes on 400 kB per second.
type slowWriter struct{ io.Writer }

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / 400_000)
	return w.Writer.Write(p)
}

// slowLinkTo returns the address of a proxy that slows down the responses of a server.
func slowLinkTo(t *testing.T, address string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { l.Close() })
	forward := func(to io.Writer, from, other net.Conn) {
		_, _ = io.Copy(to, from) // ends when the client or the server closes its connection
		from.Close()
		other.Close()
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			if server, err := net.Dial("tcp", address); err == nil {
				go forward(server, client, server)
				go forward(slowWriter{client}, server, client)
			}
		}
	}()
	return l.Addr().String()
}

// TestReadMayOutlastTheSilenceOnASlowLink is not parallel, because it changes a variable.
func TestReadMayOutlastTheSilenceOnASlowLink(t *testing.T) {
	n, data := start(t, t.TempDir()), make([]byte, 900_000)
	rand.Read(data)
	n.putData(first, data, stream.NoCodec)
	distant := &Cluster{Brokers: []string{slowLinkTo(t, n.Brokers[0])}}
	defer distant.Close()
	_, err := distant.Metadata(t.Context())
	must(t, err)

	defer func(was time.Duration) { admin.MaxSilence = was }(admin.MaxSilence)
	admin.MaxSilence = time.Second
	r := backUp(t, newMemory(), distant)
	if must(t, r.Incomplete()); r.Records != 1 {
		t.Errorf("the backup has %d records", r.Records)
	}
}
