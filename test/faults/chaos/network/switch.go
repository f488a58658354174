//go:build linux

package network

import (
	"container/heap"
	"encoding/binary"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The switch has two goroutines per host: one receives the host's frames, and one delivers
// frames to the host when they are due.

// maxQueued is the maximum number of bytes on their way to one host. The switch drops further
// frames.
const maxQueued = 8 << 20

// maxWait is the longest time that a frame waits because of Rule.Rate. The switch drops
// further frames, so that TCP finds the rate, and no queue of minutes builds up.
const maxWait = 200 * time.Millisecond

// setHardware sets a host's hardware address. The last byte is the host's index.
func setHardware(s, index int) error {
	// struct ifreq with a struct sockaddr: the family and 14 bytes.
	var request struct {
		name [unix.IFNAMSIZ]byte
		addr unix.RawSockaddr
		_    [8]byte
	}
	copy(request.name[:], "eth0")
	request.addr.Family = unix.ARPHRD_ETHER
	for i, b := range []byte{2, 0, 0, 0, 0, byte(index)} {
		request.addr.Data[i] = int8(b)
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(s), unix.SIOCSIFHWADDR, uintptr(unsafe.Pointer(&request)))
	if errno != 0 {
		return errno
	}
	return nil
}

// receive forwards the host's frames until the host is closed.
func (h *Host) receive() {
	buf := make([]byte, mtu+64)
	for {
		n, err := h.tap.Read(buf)
		if err != nil {
			return
		}
		if n >= 14 {
			h.network.forward(h.index, buf[:n])
		}
	}
}

// forward queues a frame for the host that it is addressed to. Broadcasts go to all other
// hosts.
func (n *Network) forward(from int, frame []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.traffic.count(frame)
	if broadcast := frame[0]&1 == 1; broadcast {
		for _, to := range n.hosts {
			if to.index != from {
				n.passLocked(from, to, frame)
			}
		}
		return
	}
	if to := int(frame[5]); to < len(n.hosts) && to != from {
		n.passLocked(from, n.hosts[to], frame)
	}
}

// blocks reports whether the rule always drops an Ethernet frame. The hosts send no IP options.
func (r Rule) blocks(frame []byte) bool {
	packet := frame[14:]
	isTCP := binary.BigEndian.Uint16(frame[12:]) == unix.ETH_P_IP && len(packet) >= 24 && packet[9] == unix.IPPROTO_TCP
	return r.Cut || r.MTU > 0 && len(packet) > r.MTU || isTCP && binary.BigEndian.Uint16(packet[22:]) == r.CutPort
}

func (n *Network) passLocked(from int, to *Host, frame []byte) {
	r := n.rules[pair{from, to.index}]
	if r.blocks(frame) || r.Loss > 0 && n.noise.Float64() < r.Loss {
		n.Dropped++
		return
	}
	delay := time.Duration(0)
	if r.Reorder == 0 || n.noise.Float64() >= r.Reorder {
		delay = r.Delay
		if r.Jitter > 0 {
			delay += time.Duration(n.noise.Int64N(int64(r.Jitter)))
		}
	}
	leaves, sent := n.hosts[from].out.pass(len(frame))
	if !sent {
		n.Dropped++
		return
	}
	arrives, received := to.in.pass(len(frame))
	if !received || !to.queue.put(from, frame, delay+leaves+arrives, r) {
		n.Dropped++
		return
	}
}

// A wire is one direction of a host's own link.
type wire struct {
	rate   int // bytes per second; 0: no limit
	freeAt time.Time
}

// pass returns how long a frame waits for the wire, or false if that would exceed half of maxWait.
func (w *wire) pass(bytes int) (time.Duration, bool) {
	if w.rate == 0 {
		return 0, true
	}
	wait := max(0, time.Until(w.freeAt))
	if wait > maxWait/2 {
		return 0, false
	}
	w.freeAt = time.Now().Add(wait + time.Duration(bytes)*time.Second/time.Duration(w.rate))
	return wait, true
}

// deliver passes frames to the host when they are due, until the host is closed.
func (h *Host) deliver() {
	for {
		frame, ok := h.queue.take()
		if !ok {
			return
		}
		if _, err := h.tap.Write(frame); err != nil && h.queue.isClosed() {
			return
		}
	}
}

// queue holds the frames on their way to one host, ordered by delivery time.
type queue struct {
	mu     sync.Mutex
	frames arrivals
	bytes  int
	number uint64
	last   map[int]time.Time // by sender: delivery time of the last frame that was not reordered
	closed bool
	wake   chan struct{} // gets a value when the first frame has changed or the queue is closed
}

func newQueue() *queue {
	return &queue{last: make(map[int]time.Time), wake: make(chan struct{}, 1)}
}

type arrival struct {
	at     time.Time
	number uint64
	frame  []byte
}

// put adds a copy of a frame. It returns false if the frame would exceed maxQueued or maxWait.
func (q *queue) put(from int, frame []byte, delay time.Duration, r Rule) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes+len(frame) > maxQueued {
		return false
	}
	at := time.Now().Add(delay)
	if last := q.last[from]; delay > 0 || r.Reorder == 0 {
		if r.Rate > 0 {
			if time.Until(last) > maxWait { // whatever the frame's size, or a slow link would be an MTU black hole
				return false
			}
			last = last.Add(time.Duration(len(frame)) * time.Second / time.Duration(r.Rate))
		}
		if at.Before(last) {
			at = last
		}
		q.last[from] = at
	}
	q.number++
	q.bytes += len(frame)
	heap.Push(&q.frames, arrival{at, q.number, append([]byte(nil), frame...)})
	if q.frames[0].number == q.number {
		q.notify()
	}
	return true
}

// take waits for the next frame that is due. It returns false when the queue is closed.
func (q *queue) take() ([]byte, bool) {
	for {
		q.mu.Lock()
		if q.closed {
			q.mu.Unlock()
			return nil, false
		}
		wait := time.Hour
		if len(q.frames) > 0 {
			if wait = time.Until(q.frames[0].at); wait <= 0 {
				a := heap.Pop(&q.frames).(arrival)
				q.bytes -= len(a.frame)
				q.mu.Unlock()
				return a.frame, true
			}
		}
		q.mu.Unlock()
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-q.wake:
			timer.Stop()
		}
	}
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.notify()
}

func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

func (q *queue) notify() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// arrivals is a heap with the earliest frame first. Frames with equal times keep their order.
type arrivals []arrival

func (a arrivals) Len() int { return len(a) }
func (a arrivals) Less(i, j int) bool {
	if !a[i].at.Equal(a[j].at) {
		return a[i].at.Before(a[j].at)
	}
	return a[i].number < a[j].number
}
func (a arrivals) Swap(i, j int) { a[i], a[j] = a[j], a[i] }
func (a *arrivals) Push(x any)   { *a = append(*a, x.(arrival)) }
func (a *arrivals) Pop() any {
	last := len(*a) - 1
	x := (*a)[last]
	(*a)[last] = arrival{}
	*a = (*a)[:last]
	return x
}
