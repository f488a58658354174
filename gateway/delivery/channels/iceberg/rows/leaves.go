package rows

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"math"
	"math/bits"
	"strconv"
	"uuid"

	"github.com/parquet-go/parquet-go"

	"shardstream/internal/columns"
	"shardstream/internal/jsonscan"
)

// This file converts JSON values to the values of leaf columns, which have no children. A complaint says why a value does
// not fit its column, and becomes a part of the record's dead letter.

// leaf converts a value. If the value does not fit the field, leaf returns a complaint.
func (c *Converter) leaf(f *columns.Field, raw []byte) (v parquet.Value, complaint string) {
	switch f.Kind {
	case columns.Boolean:
		return parquet.BooleanValue(string(raw) == "true"), unless(string(raw) == "true" || string(raw) == "false", "is not a boolean")
	case columns.Int, columns.Long, columns.Double, columns.Decimal:
		if jsonscan.IsNumber(raw) {
			return c.fromNumber(f, raw)
		}
		return v, "is not a number"
	case columns.Timestamp:
		return timestamp(jsonscan.Text(raw))
	}
	switch {
	case !f.AnyJSON && !jsonscan.IsString(raw):
		return v, "is not a string"
	case isTooDeep(raw):
		return v, "is nested too deeply"
	}
	return c.fromString(f, jsonscan.Text(raw))
}

func (c *Converter) fromString(f *columns.Field, text []byte) (v parquet.Value, complaint string) {
	start := len(c.arena)
	switch f.Kind {
	case columns.String:
		if f.Form != "" {
			_, complaint = c.fromString(&columns.Field{Kind: f.Form}, text)
			return parquet.ByteArrayValue(text), complaint
		}
	case columns.Timestamp:
		return timestamp(text)
	case columns.Date:
		micros, ok := parseTime("", text, "T00:00:00Z")
		return parquet.Int32Value(int32(micros / dayMicros)), unless(ok, "is not a date of the form YYYY-MM-DD")
	case columns.Time:
		zone := "Z"
		if bytes.ContainsAny(text, "Zz+-") {
			zone = ""
		}
		micros, ok := parseTime("1970-01-02T", text, zone)
		return parquet.Int64Value((micros + dayMicros) % dayMicros), unless(ok, "is not a time of the form hh:mm:ss")
	case columns.UUID:
		id, err := uuid.Parse(string(text))
		c.arena = append(c.arena, id[:]...)
		return parquet.FixedLenByteArrayValue(c.arena[start:]), unless(err == nil && len(text) == 36, "is not a UUID")
	case columns.Binary:
		var err error
		c.arena, err = base64.StdEncoding.AppendDecode(c.arena, text)
		return parquet.ByteArrayValue(c.arena[start:]), unless(err == nil, "is not base64")
	}
	return parquet.ByteArrayValue(text), unless(f.Enum == nil || f.Enum[string(text)], "is not a value of its enum")
}

func unless(ok bool, complaint string) string {
	if ok {
		return ""
	}
	return complaint
}

func (c *Converter) fromNumber(f *columns.Field, text []byte) (v parquet.Value, complaint string) {
	if f.Kind == columns.Double {
		x, err := strconv.ParseFloat(string(text), 64)
		return parquet.DoubleValue(x), unless(err == nil, "is out of the range of a double")
	}
	hi, lo, ok := scaled(text, f.Scale)
	x := int64(lo)
	isLong := ok && int64(hi) == x>>63 // the upper half only repeats the sign
	switch f.Kind {
	case columns.Int:
		return parquet.Int32Value(int32(x)), unless(isLong && x >= math.MinInt32 && x <= math.MaxInt32, "is not an integer of 32 bits")
	case columns.Long:
		return parquet.Int64Value(x), unless(isLong, "is not an integer of 64 bits")
	}
	c.arena = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(c.arena, hi), lo)
	return parquet.FixedLenByteArrayValue(c.arena[len(c.arena)-16:]), unless(ok, "has more digits or decimal places than its column")
}

// scaled returns a JSON number times 10^scale as a signed integer of 128 bits. It fails unless the
// result is whole and has at most 38 digits. Its time is linear, whatever the exponent is.
//
// It collects the significant digits in hi and lo, and postpones zeros until another digit follows, because a negative scale
// may cancel them. For example, "1.50" with scale 1 collects 15 and one postponed zero. Its two decimal places lower the scale
// to -1, which cancels that zero, so the result is 15.
func scaled(text []byte, scale int) (hi, lo uint64, ok bool) {
	digits, zeros := 0, 0 // zeros are the trailing ones, which hi and lo lack
	shift := func(by int) bool {
		digits += by
		if by < 0 || digits > columns.Precision {
			return false
		}
		for range by {
			var carry uint64
			carry, lo = bits.Mul64(lo, 10)
			hi = hi*10 + carry
		}
		return true
	}
	fraction := false
	for i, b := range text {
		if b == 'e' || b == 'E' {
			exponent, _ := strconv.ParseInt(string(text[i+1:]), 10, 30) // saturates
			scale += int(exponent)
			break
		}
		if fraction {
			scale--
		}
		switch {
		case b == '.':
			fraction = true
		case b == '0' && digits > 0:
			zeros++
		case b > '0':
			if !shift(zeros + 1) {
				return 0, 0, false
			}
			var carry uint64
			lo, carry = bits.Add64(lo, uint64(b-'0'), 0)
			hi, zeros = hi+carry, 0
		}
	}
	if digits > 0 && !shift(zeros+scale) {
		return 0, 0, false
	}
	if text[0] == '-' {
		var borrow uint64
		lo, borrow = bits.Sub64(0, lo, 0)
		hi = -hi - borrow
	}
	return hi, lo, true
}
