package health

import (
	"fmt"
	"strings"
	"time"

	"shardstream/internal/text"
	"shardstream/placement"
	pb "shardstream/proto/shardstream/v1"
)

// forecastFrom is the usage from which a forecast becomes a finding. Below it, one load of a file can look like a trend.
const forecastFrom = 0.10

// makeRoom is the advice for a disk that is full or filling.
const makeRoom = "enlarge the disk, add brokers and rebalance, or delete old records (shardstream stream trim NAME --before TIME)"

// DiskUsage describes the space that a broker has for replicas.
// Its field evicts means that the broker is dropping archived records to make room, so that a high usage alone is no problem.
type DiskUsage struct {
	Capacity         int64        `json:"capacityBytes"` // the broker refuses puts when Used reaches this
	Used             int64        `json:"usedBytes"`
	HighWaterPercent uint32       `json:"highWaterPercent"`
	FullInSeconds    int64        `json:"fullInSeconds,omitempty"` // at the current rates and retentions; 0: never
	Streams          []DiskStream `json:"streams"`                 // the few that fill the disk most
	evicts           bool
	unwritable       bool // despite its free bytes
}

// DiskStream is one stream's part of a disk.
type DiskStream struct {
	Name           string `json:"name"`
	Bytes          int64  `json:"bytes"`
	BytesPerSecond int64  `json:"bytesPerSecond"`
}

// Disk returns a broker's disk, or nil if the broker has not described it.
func (v *View) Disk(node string) *DiskUsage {
	n := v.Nodes[node]
	if n == nil || n.Status.GetDisk() == nil {
		return nil
	}
	s := n.Status.Disk
	d := &DiskUsage{s.Capacity, s.Used, s.HighWaterPercent, s.FullInSeconds, []DiskStream{}, s.Evicts, n.Status.DiskWriteError != ""}
	for _, u := range s.Streams {
		name := "(deleted)" // a gateway's view lacks the deleted streams that the cluster keeps
		if stream := v.Meta.Stream(u.StreamId); stream != nil {
			name = stream.Name
		}
		d.Streams = append(d.Streams, DiskStream{name, u.Bytes, u.BytesPerSecond})
	}
	return d
}

// Disks sums up the brokers' space for replicas.
type Disks struct {
	Capacity int64 `json:"capacityBytes"`
	Used     int64 `json:"usedBytes"`
	// FirstFull is the broker whose disk is full, or will be full first. It is empty if all have enough for the current rates.
	FirstFull     string `json:"firstFull,omitempty"`
	FullInSeconds int64  `json:"fullInSeconds,omitempty"` // of FirstFull; 0: now
	Unknown       int    `json:"unknown,omitempty"`       // the brokers that the figures omit
}

func sumDisks(nodes []NodeStatus) (sum Disks) {
	for _, n := range nodes {
		d := n.Disk
		if d == nil {
			sum.Unknown++
			continue
		}
		sum.Capacity += d.Capacity
		sum.Used += d.Used
		seconds, fills := d.FullInSeconds, d.FullInSeconds > 0
		if d.Used >= d.Capacity {
			seconds, fills = 0, true
		}
		isFirst := sum.FirstFull == "" || seconds < sum.FullInSeconds
		if fills && isFirst {
			sum.FirstFull, sum.FullInSeconds = n.Node, seconds
		}
	}
	return sum
}

func (d *DiskUsage) space() placement.Disk { return placement.Disk{Capacity: d.Capacity, Used: d.Used} }

// hasCapacity reports whether the disk has any room for replicas. A broker without room reports a Capacity of 1 byte, not 0.
func (d *DiskUsage) hasCapacity() bool { return d.Capacity > 1 }

// Percent returns the share of the capacity that some bytes take, at most 100.
func (d *DiskUsage) Percent(bytes int64) int {
	if !d.hasCapacity() {
		return 100
	}
	return int(min(100, 100*float64(bytes)/float64(d.Capacity)))
}

// IsAboveHighWater reports whether the disk is above its high-water mark.
func (d *DiskUsage) IsAboveHighWater() bool {
	return !d.space().Fits(0, float64(d.HighWaterPercent)/100)
}

// String returns the usage, the forecast and the largest streams.
func (d *DiskUsage) String() string {
	line := fmt.Sprintf("%d %% of %s used", d.Percent(d.Used), text.Bytes(d.Capacity))
	switch {
	case !d.hasCapacity():
		line = "full even without records, because the journal, other files and --disk-reserve take all space"
	case d.Used >= d.Capacity:
		line = "full, with room for only " + text.Bytes(d.Capacity) + " of records"
	case d.unwritable:
		line += ", but writes fail"
	case d.FullInSeconds > 0:
		line += ", full in about " + roughly(time.Duration(d.FullInSeconds)*time.Second)
	default:
		line += ", enough for the current rate"
	}
	var streams []string
	for _, s := range d.Streams {
		streams = append(streams, fmt.Sprintf("%s has %s and gets %s/s", s.Name, text.Bytes(s.Bytes), text.Bytes(s.BytesPerSecond)))
	}
	return strings.TrimSuffix(line+"; "+strings.Join(streams, ", "), "; ")
}

func roughly(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return text.Plural(int(d.Seconds()), "second")
	case d < 2*time.Hour:
		return text.Plural(int(d.Minutes()), "minute")
	case d < 48*time.Hour:
		return text.Plural(int(d.Hours()), "hour")
	}
	return text.Plural(int(d.Hours()/24), "day")
}

// Placement returns the raft leader's report of the copies that have not begun, or nil.
func (v *View) Placement() *pb.PlacementStatus {
	if leader := v.Nodes[v.Raft().Leader]; leader != nil {
		return leader.Status.GetPlacement()
	}
	return nil
}

// Shortages describes the copies that wait for disk space.
func Shortages(v *View) []string {
	all := []string{}
	for _, s := range v.Placement().GetShortages() {
		all = append(all, fmt.Sprintf("%s %s for disk space on broker %s, where %s are missing",
			text.Plural(s.Replicas, "replica"), choose(int(s.Replicas), "waits", "wait"), s.NodeId, text.Bytes(s.MissingBytes)))
	}
	return all
}

// disks reports the disks that will soon lack space. Its findings are only notes, because the cluster still serves, and a rolling
// restart waits for a healthy cluster. A disk that is already full has a critical finding from examiner.nodes.
func (x *examiner) disks() {
	for _, b := range x.v.Meta.Brokers {
		switch d := x.v.Disk(b.NodeId); {
		case d == nil, x.v.Nodes[b.NodeId].isFull(), d.evicts && d.FullInSeconds == 0:
		case d.IsAboveHighWater():
			x.noteLowDisk("the disk of broker %s is above its high-water mark: %s", b.NodeId, d)
		case d.FullInSeconds > 0 && d.space().Usage() >= forecastFrom:
			x.noteLowDisk("the disk of broker %s is filling up: %s", b.NodeId, d)
		}
	}
	for _, shortage := range Shortages(x.v) {
		x.noteLowDisk("%s", shortage)
	}
	for _, r := range RepairRooms(x.v) {
		if r.Missing > 0 {
			x.find(Note, "add brokers or disk space, or accept that some shards would keep two replicas until it returns", "%s", r)
		}
	}
}

// unwritableDisk reports a disk on which writes fail although it has free bytes.
func (x *examiner) unwritableDisk(broker string, s *pb.NodeStatusResponse) {
	severity, effect := Warning, "puts fail as soon as it needs a new file"
	if s.DiskFull {
		severity, effect = Critical, "it accepts no puts"
	}
	x.find(severity, "check the inodes (df -i) and the quotas of the file system; delete files of other programs, raise the quota, or enlarge the disk",
		"the disk of %s has %s free, but writes fail (%s): %s", broker, text.Bytes(s.DiskFree), s.DiskWriteError, effect)
}

func (x *examiner) noteLowDisk(what string, args ...any) {
	x.h.Findings = append(x.h.Findings, Finding{Severity: Note, What: fmt.Sprintf(what, args...), Do: makeRoom, LowDisk: true})
}
