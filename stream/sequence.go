package stream

import (
	"cmp"
	"math/big"
	"math/bits"
)

// SequenceNumber is a parsed AWS sequence number of the current layout (version 2).
// In hexadecimal, a sequence number has 47 digits:
//
//	 1  "2"
//	 9  creation second of the shard
//	 1  low nibble of the shard's number
//	16  counter; its top bit is 0
//	 2  0, or 1 if Behind
//	 9  arrival second
//	 8  shard's number
//	 1  version, "2"
//
// In decimal, it always has 56 digits, so the numbers of a shard have the same order as strings and
// as integers.
//
// The counter is the record's offset plus one. It comes before the arrival second,
// so it alone determines the order in a shard. Counter 0 is the shard's start, and
// MaxCounter its end.
type SequenceNumber struct {
	Created int64  // creation time of the shard, Unix seconds; but see Origin.Created
	Shard   uint32 // number of the shard
	Counter uint64 // offset + 1
	Arrival int64  // arrival time of the record, Unix seconds
	// Behind means that the number lies between two records: after the record with
	// this counter and before the next one, whatever Arrival is.
	Behind bool
}

// MaxCounter is the counter in the EndingSequenceNumber of a closed shard.
const MaxCounter = 1<<63 - 1

// maxCreated is the first creation second that ParseSequence refuses, as AWS does.
const maxCreated = 16025175000

// StartSequence returns the StartingSequenceNumber of a shard.
func StartSequence(shard uint32, created int64) SequenceNumber {
	return SequenceNumber{Created: created, Shard: shard, Arrival: created}
}

// EndSequence returns the EndingSequenceNumber of a closed shard. Both times are Unix seconds.
func EndSequence(shard uint32, created, closed int64) SequenceNumber {
	return SequenceNumber{Created: created, Shard: shard, Counter: MaxCounter, Arrival: closed}
}

// RecordSequence returns the sequence number of the record at an offset.
func RecordSequence(shard uint32, created int64, o Offset, arrival int64) SequenceNumber {
	return SequenceNumber{Created: created, Shard: shard, Counter: uint64(o) + 1, Arrival: arrival}
}

// ContinuationSequence returns a number between the record before next and the record at next.
// second is the current Unix time; a later second makes the number greater.
func ContinuationSequence(shard uint32, created int64, next Offset, second int64) SequenceNumber {
	return SequenceNumber{Created: created, Shard: shard, Counter: uint64(next), Arrival: second, Behind: true}
}

// IssuedByMs returns the latest cluster time at which the number can have been issued. That is the end of the second after
// Arrival, because a record's arrival time can lag cluster time by up to a second.
func (s SequenceNumber) IssuedByMs() int64 { return (s.Arrival+2)*1000 - 1 }

// String returns the 56-digit decimal form.
func (s SequenceNumber) String() string { return string(s.Append(nil)) }

// words returns the 188-bit value, least significant word first: bits 0-3 version, 4-35 shard, 36-71 arrival,
// 72-79 behind, 80-143 counter, 144-147 nibble, 148-183 created, 184-187 "2".
func (s SequenceNumber) words() [3]uint64 {
	created, arrival := uint64(s.Created)&(1<<36-1), uint64(s.Arrival)&(1<<36-1)
	w0 := uint64(2) | uint64(s.Shard)<<4 | arrival<<36
	w1 := arrival>>28 | s.Counter<<16
	if s.Behind {
		w1 |= 1 << 8
	}
	return [3]uint64{w0, w1, s.Counter>>48 | uint64(s.Shard&0xf)<<16 | created<<20 | 2<<56}
}

// Compare compares two numbers as integers.
func (s SequenceNumber) Compare(other SequenceNumber) int {
	a, b := s.words(), other.words()
	return cmp.Or(cmp.Compare(a[2], b[2]), cmp.Compare(a[1], b[1]), cmp.Compare(a[0], b[0]))
}

// ParseExactSequence is the inverse of Append. It accepts less than ParseSequence, and allocates nothing.
func ParseExactSequence[T string | []byte](text T) (s SequenceNumber, ok bool) {
	if len(text) != 56 {
		return s, false
	}
	var w [3]uint64
	// Read the digits in four groups of 14, and compute w = w*10^14 + group across the three words.
	for from := 0; from < len(text); from += 14 {
		var carry uint64
		for i := from; i < from+14; i++ {
			if text[i]-'0' > 9 {
				return s, false
			}
			carry = 10*carry + uint64(text[i]-'0')
		}
		for i := range w {
			hi, lo := bits.Mul64(w[i], 1e14)
			w[i], carry = bits.Add64(lo, carry, 0)
			carry += hi
		}
	}
	s = SequenceNumber{
		Created: int64(w[2] >> 20 & (1<<36 - 1)), Shard: uint32(w[0] >> 4), Counter: (w[1]>>16 | w[2]<<48) & MaxCounter,
		Arrival: int64(w[0]>>36 | w[1]&0xff<<28), Behind: w[1]>>8&1 != 0,
	}
	// Encoding the fields again checks all the constant and redundant bits.
	return s, s.words() == w && s.Created < maxCreated
}

// Append appends the 56-digit decimal form to dst. It allocates only if dst is too
// small.
func (s SequenceNumber) Append(dst []byte) []byte {
	// Each division by 10^19 yields the next 19 digits.
	var digits [57]byte
	i := len(digits)
	words := s.words()
	for range 3 {
		var r uint64
		hi, rh := HashKey{0, words[2]}.divmod64(1e19)
		words[2] = hi.Lo
		mid, rm := HashKey{rh, words[1]}.divmod64(1e19)
		words[1] = mid.Lo
		low, rl := HashKey{rm, words[0]}.divmod64(1e19)
		words[0], r = low.Lo, rl
		for range 19 {
			i--
			digits[i] = byte('0' + r%10)
			r /= 10
		}
	}
	return append(dst, digits[1:]...)
}

// SequenceError is the reason why ParseSequence refuses a string.
type SequenceError struct{ Reason string }

func (e *SequenceError) Error() string { return "invalid sequence number: " + e.Reason }

// ParsedSequence is a parsed sequence number of any layout. All records of
// Shardstream have version 2. ParseSequence also reads the older layouts, because
// Kinesis accepts them in some places and has particular errors for them in others.
type ParsedSequence struct {
	SequenceNumber
	Version int   // 0, 1 or 2
	Shard64 int64 // the shard's number as a signed integer; it can be negative
}

var (
	two124 = new(big.Int).Lsh(big.NewInt(1), 124)
	two129 = new(big.Int).Lsh(big.NewInt(1), 129)
	two185 = new(big.Int).Lsh(big.NewInt(1), 185)
	leads3 = new(big.Int).Lsh(big.NewInt(3), 184) // the first of 47 hexadecimal digits is 3
)

// ParseSequence parses a sequence number as Kinesis does. A value below 2^129 has
// version 0. Any other value must have 47 hexadecimal digits; the first is 2 and the
// last is the version, 0 to 2. Errors are of type *SequenceError.
func ParseSequence(s string) (ParsedSequence, error) {
	hasLeadingZero := len(s) > 1 && s[0] == '0'
	if s == "" || len(s) > 129 || hasLeadingZero {
		return ParsedSequence{}, &SequenceError{"not a decimal number"}
	}
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return ParsedSequence{}, &SequenceError{"not a decimal number"}
		}
	}
	n, _ := new(big.Int).SetString(s, 10)
	// A small number gets the leading hexadecimal digit 1 of the layout of 2013, so that it parses as version 0.
	if n.Cmp(two124) < 0 {
		n.Add(n, two124)
	}
	field := func(shift, width uint) uint64 {
		f := new(big.Int).Rsh(n, shift)
		return f.And(f, new(big.Int).SetUint64(1<<width-1)).Uint64()
	}
	var p ParsedSequence
	if n.Cmp(two129) < 0 {
		// The layout of 2013, as kinesalite reads it: "1", 36 bits creation second,
		// 56 bits counter, 32 bits shard number.
		h := n.Text(16)
		if h[0] > '1' {
			return ParsedSequence{}, &SequenceError{"wrong leading digit"}
		}
		p.Created = int64(field(88, 36))
		p.Shard64 = int64(int32(field(0, 32)))
		p.Shard = uint32(p.Shard64)
		p.Counter = field(32, 56)
		if p.Created >= maxCreated {
			return ParsedSequence{}, &SequenceError{"creation time out of range"}
		}
		return p, nil
	}
	if n.Cmp(two185) < 0 || n.Cmp(leads3) >= 0 {
		return ParsedSequence{}, &SequenceError{"wrong leading digit"}
	}
	p.Version = int(field(0, 4))
	switch p.Version {
	case 2:
		p.Counter = field(80, 63)
		if field(143, 1) == 1 {
			return ParsedSequence{}, &SequenceError{"counter out of range"}
		}
		p.Arrival = int64(field(36, 36))
		p.Behind = field(72, 8) != 0
	case 1:
		p.Arrival = int64(field(100, 36))
		p.Counter = field(44, 56)
	default:
		if p.Version > 2 {
			return ParsedSequence{}, &SequenceError{"unknown version"}
		}
	}
	p.Created = int64(field(148, 36))
	p.Shard64 = int64(int32(field(4, 32)))
	p.Shard = uint32(p.Shard64)
	if p.Created >= maxCreated {
		return ParsedSequence{}, &SequenceError{"creation time out of range"}
	}
	return p, nil
}
