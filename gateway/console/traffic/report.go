package traffic

import (
	"cmp"
	"math"
	"strconv"

	"shardstream/metadata"
	"shardstream/stream"
)

// Values encodes as a JSON array of rounded numbers, with null for an unknown value.
type Values []float32

func (values Values) MarshalJSON() ([]byte, error) {
	out := append(make([]byte, 0, 2+6*len(values)), '[')
	for i, value := range values {
		if i > 0 {
			out = append(out, ',')
		}
		switch v := float64(value); {
		case math.IsNaN(v) || math.IsInf(v, 0):
			out = append(out, "null"...)
		case v == 0 || v >= 100:
			out = strconv.AppendInt(out, int64(math.Round(v)), 10)
		default:
			out = strconv.AppendFloat(out, v, 'g', 3, 32)
		}
	}
	return append(out, ']'), nil
}

// ShardLoads has the rates of a stream's active shards, in parallel arrays.
type ShardLoads struct {
	AtMs           int64    `json:"atMs"`
	WindowMs       int64    `json:"windowMs"`
	Shards         []uint32 `json:"shards"`
	WriteBytes     Values   `json:"writeBytes"`
	WriteRecords   Values   `json:"writeRecords"`
	ReadBytes      Values   `json:"readBytes"` // of GetRecords
	TotalReadBytes Values   `json:"totalReadBytes"`
	Throttled      Values   `json:"throttled"`
	Unknown        []uint32 `json:"unknown"` // shards whose leader did not answer

	// YoungMs has the time that the load covers, for each shard that is younger than the window.
	YoungMs map[uint32]int64 `json:"youngMs,omitempty"`
	// Measuring lists the children that are too young for a load. So are all shards from NextShard on.
	Measuring []uint32 `json:"measuring,omitempty"`
	NextShard uint32   `json:"nextShard"`
}

// ShardLoads returns the load of each shard of a stream.
func (s *Sample) ShardLoads(v *metadata.Stream) ShardLoads {
	l := ShardLoads{AtMs: s.AtMs, WindowMs: s.WindowMs, Shards: []uint32{}, Unknown: []uint32{}}
	l.YoungMs, l.NextShard = make(map[uint32]int64), metadata.NextNumber(v.Shards)
	for _, shard := range v.Shards {
		number, id := shard.Number, shardID(v.Id, shard.Number)
		ms, isYoung := s.youngMs(id)
		if isYoung && ms > 0 {
			l.YoungMs[number] = ms
		}
		if s.unknown[id] {
			l.Unknown = append(l.Unknown, number)
		} else if isYoung && ms < measuringMs && len(shard.Parents) > 0 {
			l.Measuring = append(l.Measuring, number)
		} else if r := s.shards[id]; r != nil {
			l.Shards = append(l.Shards, number)
			l.WriteBytes = append(l.WriteBytes, r[stream.WriteBytes])
			l.WriteRecords = append(l.WriteRecords, r[stream.WriteRecords])
			l.ReadBytes = append(l.ReadBytes, r[stream.ReadBytes])
			l.TotalReadBytes = append(l.TotalReadBytes, r.totalReadBytes())
			l.Throttled = append(l.Throttled, r[stream.ThrottledRecords])
		}
	}
	return l
}

// youngMs returns the time that a shard's load covers, if the shard was opened within the window or later.
func (s *Sample) youngMs(id stream.ShardID) (ms int64, isYoung bool) {
	if len(s.parts) > 0 && hasOpened(s.parts[0].earlier, id) {
		return 0, false
	}
	return coveredMs(s.parts, id, s.shardMsIn), true
}

// Mean is the load of a stream or a shard in the form of a history with one point.
type Mean struct {
	Series
	WindowMs int64 `json:"windowMs"` // the time that it covers; 0 if there is no measurement yet
}

// StreamMean returns the means of all of a stream's counters.
func (s *Sample) StreamMean(streamID uint64) Mean {
	id := stream.StreamID(streamID)
	return Mean{s.asSeries(s.streams[id], s.partial[id]), coveredMs(s.parts, id, s.streamMsIn)}
}

// ShardMean is like StreamMean for one shard.
func (s *Sample) ShardMean(streamID uint64, number uint32) Mean {
	id := shardID(streamID, number)
	m := Mean{s.asSeries(s.shards[id], s.unknown[id]), coveredMs(s.parts, id, s.shardMsIn)}
	if s.unknown[id] { // it has been measured, without a result
		m.WindowMs = s.WindowMs
	}
	clear(m.Gateway) // the gateway counts by stream
	return m
}

// asSeries accepts nil for idle.
func (s *Sample) asSeries(r *rates, hasGap bool) Series {
	p := point{toMs: s.AtMs, rates: *cmp.Or(r, new(rates))}
	if hasGap {
		p.rates = p.rates.withGap()
	}
	return newSeries([]point{p})
}

// StreamLoad has the rates of a whole stream.
type StreamLoad struct {
	WriteBytes     float32 `json:"writeBytes"`
	WriteRecords   float32 `json:"writeRecords"`
	ReadBytes      float32 `json:"readBytes"` // of GetRecords
	TotalReadBytes float32 `json:"totalReadBytes"`
	Throttled      float32 `json:"throttled"`
	HottestShard   uint32  `json:"hottestShard"`
	HottestShare   float32 `json:"hottestShare"`      // of its write limit; 0 without writes
	Partial        bool    `json:"partial,omitempty"` // the rates lack shards whose leader did not answer
}

// StreamLoad returns the load of a stream, which is zero if the stream is idle.
func (s *Sample) StreamLoad(streamID uint64) StreamLoad {
	id := stream.StreamID(streamID)
	l := newLoad(s.streams[id], s.partial[id])
	if hottest, ok := s.hottest[id]; ok {
		l.HottestShard, l.HottestShare = hottest.Number, s.shards[hottest].writeShare()
	}
	return l
}

// ShardLoad returns the load of one shard, as that of a stream without other shards.
func (s *Sample) ShardLoad(streamID uint64, number uint32) StreamLoad {
	id := shardID(streamID, number)
	l := newLoad(s.shards[id], s.unknown[id])
	if r := s.shards[id]; r != nil {
		l.HottestShard, l.HottestShare = number, r.writeShare()
	}
	return l
}

// newLoad accepts nil for idle.
func newLoad(r *rates, partial bool) StreamLoad {
	if r == nil {
		return StreamLoad{Partial: partial}
	}
	return StreamLoad{
		WriteBytes: r[stream.WriteBytes], WriteRecords: r[stream.WriteRecords], Throttled: r[stream.ThrottledRecords],
		ReadBytes: r[stream.ReadBytes], TotalReadBytes: r.totalReadBytes(), Partial: partial,
	}
}

// Series is a history in parallel arrays. Each value is the mean since the previous time.
type Series struct {
	AtMs    []int64           `json:"atMs"`
	Leaders map[string]Values `json:"leaders"` // covers the calls of all gateways
	Gateway map[string]Values `json:"gateway"` // covers only the calls of this gateway
}

func newSeries(points []point) Series {
	rate := func(c stream.Counter) Values {
		values := make(Values, len(points))
		for i := range points {
			values[i] = points[i].rates[c]
		}
		return values
	}
	meanMs := func(sum, count stream.Counter, unitsPerMs float32) Values {
		values := rate(sum)
		for i := range points {
			values[i] /= points[i].rates[count] * unitsPerMs // unknown if there were no calls
		}
		return values
	}
	times := make([]int64, len(points))
	for i := range points {
		times[i] = points[i].toMs
	}
	return Series{
		AtMs: times,
		Leaders: map[string]Values{
			"writeBytes":     rate(stream.WriteBytes),
			"writeRecords":   rate(stream.WriteRecords),
			"readBytes":      rate(stream.ReadBytes),
			"fanOutBytes":    rate(stream.FanOutBytes),
			"otherReadBytes": rate(stream.OtherReadBytes),
			"throttled":      rate(stream.ThrottledRecords),
			"throttledReads": rate(stream.ThrottledReads),
			"commitMs":       meanMs(stream.WriteMicros, stream.Writes, 1000),
			"readMs":         meanMs(stream.ReadMicros, stream.Reads, 1000),
			"lagMs":          meanMs(stream.LagMillis, stream.Lags, 1),
		},
		Gateway: map[string]Values{
			"putMs":         meanMs(putMillis, puts, 1),
			"getMs":         meanMs(getMillis, gets, 1),
			"failedRecords": rate(failedRecords),
		},
	}
}
