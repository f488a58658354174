package kinesis

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"shardstream/stream"
)

const (
	sequenceDigits = 56
	shardDigits    = 12
)

// sequenceWriter prints the sequence numbers of records, as stream.SequenceNumber.Append does. It is faster if many numbers have
// the same creation and arrival second, as those of one response do. It ignores SequenceNumber.Behind, which no record has.
//
// A sequence number is an integer of 188 bits (stream.SequenceNumber has the layout), and equals
//
//	base + Counter*2^80 + nibble*2^144 + Shard*16
//
// The nibble is the low four bits of the shard's number. base has all other fields, and changes only with the two seconds.
//
// The writer avoids a conversion from binary by computing that sum in base 10^19, the largest power of ten in a uint64. A digit
// in that base is a limb. The three limbs, least significant first, give 19, 19 and 18 of the 56 decimal digits.
type sequenceWriter struct {
	ready            bool // base is set
	created, arrival int64
	base             [3]uint64

	// tops caches, for each nibble, the digits of the highest limb. That limb changes only about
	// every 8*10^13 records.
	tops [16]struct {
		limb   uint64
		digits [18]byte
	}
}

const (
	limb = 1e19

	// These are the limbs of 2^80.
	counterLow, counterHigh = 5819614629174706176, 120892
)

// nibbles[n] is n * 2^144 in limbs. n is the low four bits of a shard's number.
var nibbles = func() (table [16][3]uint64) {
	for n := 1; n < len(table); n++ {
		var carry uint64
		for i, l := range [3]uint64{8272648361505980416, 4519853062314153571, 223007} {
			sum, over := bits.Add64(table[n-1][i], l, carry)
			carry, table[n][i] = bits.Div64(over, sum, limb)
		}
	}
	return table
}()

// prepare sets base to the limbs of the number whose counter and shard are 0.
func (w *sequenceWriter) prepare(created, arrival int64) {
	var buf [sequenceDigits]byte
	digits := stream.SequenceNumber{Created: created, Arrival: arrival}.Append(buf[:0])
	w.base = [3]uint64{}
	for i, c := range digits {
		l := &w.base[(sequenceDigits-1-i)/19]
		*l = *l*10 + uint64(c-'0')
	}
	w.ready, w.created, w.arrival = true, created, arrival
}

// append appends the 56 digits of a record's number.
func (w *sequenceWriter) append(dst []byte, n stream.SequenceNumber) []byte {
	if !w.ready || w.created != n.Created || w.arrival != n.Arrival {
		w.prepare(n.Created, n.Arrival)
	}
	nibble := &nibbles[n.Shard&0xf]

	// Add up each limb in the 128 bits high and low. Dividing by 10^19 then leaves the limb, and the carry for the next one.
	high, low := bits.Mul64(n.Counter, counterLow)
	low, carry := bits.Add64(low, w.base[0], 0)
	high += carry
	low, carry = bits.Add64(low, nibble[0]+uint64(n.Shard)<<4, 0)
	carry, low0 := bits.Div64(high+carry, low, limb)

	high, low = bits.Mul64(n.Counter, counterHigh)
	low, over := bits.Add64(low, w.base[1], 0)
	high += over
	low, over = bits.Add64(low, nibble[1], 0)
	high += over
	low, over = bits.Add64(low, carry, 0)
	carry, low1 := bits.Div64(high+over, low, limb)

	low2 := w.base[2] + nibble[2] + carry

	from := len(dst)
	dst = slices.Grow(dst, sequenceDigits)[:from+sequenceDigits]
	d := dst[from:]
	top := &w.tops[n.Shard&0xf]
	if top.limb != low2 {
		top.limb = low2
		put2(top.digits[:], low2/1e16)
		put16(top.digits[2:], low2%1e16)
	}
	copy(d, top.digits[:])
	put3(d[18:], low1/1e16)
	put16(d[21:], low1%1e16)
	put3(d[37:], low0/1e16)
	put16(d[40:], low0%1e16)
	return dst
}

// appendShardDigits appends the twelve digits of a shard's name.
func appendShardDigits(dst []byte, shard uint32) []byte {
	from := len(dst)
	dst = slices.Grow(dst, shardDigits)[:from+shardDigits]
	put2(dst[from:], 0)
	put2(dst[from+2:], uint64(shard)/1e8)
	put8(dst[from+4:], uint64(shard)%1e8)
	return dst
}

// put2, put3, put8 and put16 write n as exactly that many decimal digits, with leading zeros.
func put2(d []byte, n uint64) {
	_ = d[1]
	d[0], d[1] = byte('0'+n/10), byte('0'+n%10)
}

func put3(d []byte, n uint64) {
	_ = d[2]
	d[0], d[1], d[2] = byte('0'+n/100), byte('0'+n/10%10), byte('0'+n%10)
}

func put16(d []byte, n uint64) {
	put8(d, n/1e8)
	put8(d[8:], n%1e8)
}

// put8 prints eight digits at once. It treats one uint64 as several lanes, and splits the number in each lane in three steps:
// into two lanes of four digits, four lanes of two digits, and eight lanes of one digit. The leading digits go into the lower
// lanes, which a little-endian store writes first.
//
// Multiplications replace the divisions within the lanes: x*10486>>20 is x/100 for x < 10000, and x*103>>10 is x/10 for x < 100.
// The masks clear the bits that the shifts bring in from the next lane. 0x30 is the character 0.
func put8(d []byte, n uint64) {
	fours := n/10000 | n%10000<<32
	hundreds := fours * 10486 >> 20 & 0x7f_0000_007f
	twos := hundreds | (fours-100*hundreds)<<16
	tens := twos * 103 >> 10 & 0xf_000f_000f_000f
	binary.LittleEndian.PutUint64(d, tens|(twos-10*tens)<<8|0x3030303030303030)
}
