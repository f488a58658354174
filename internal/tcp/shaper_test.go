package tcp

import (
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestShaper(t *testing.T) {
	for name, c := range map[string]struct {
		inbound, lost     bool
		cut, delay, takes time.Duration
	}{
		"no fault":           {},
		"slow":               {delay: time.Second, takes: time.Second},
		"short cut outbound": {cut: time.Second, takes: time.Second},
		"short cut inbound":  {cut: time.Second, takes: time.Second, inbound: true},
		"long cut outbound":  {cut: time.Minute, takes: deadAfter, lost: true},
		"long cut inbound":   {cut: time.Minute, takes: deadAfter, lost: true, inbound: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s Shaper
			s.Set(c.cut > 0, c.delay)
			defer time.AfterFunc(c.cut, func() { s.Set(false, c.delay) }).Stop()
			from, to := net.Pipe()
			if from = s.Conn(from); c.inbound {
				from, to = to, from
			}
			began := time.Now()
			go from.Write([]byte("x"))
			n, err := to.Read(make([]byte, 1))
			if took := time.Since(began).Round(time.Second); took != c.takes || (n == 0) != c.lost {
				t.Errorf("%s: %d bytes after %v: %v", name, n, took, err)
			}
		})
	}
}
