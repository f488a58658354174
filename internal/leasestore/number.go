package leasestore

import (
	"math/big"
	"strconv"
	"strings"

	pb "shardstream/proto/shardstream/v1"
)

// DynamoDB's numbers have 38 digits and a magnitude from 1e-130 to below 1e126.
const (
	maxDigits   = 38
	minExponent = -130
	maxExponent = 125
)

// decimal is a number in scientific notation.
type decimal struct {
	negative bool
	digits   string // without leading or trailing zeros; empty for 0
	exponent int    // of the first digit
}

func parseDecimal(text string) (d decimal, ok bool) {
	text, d.negative = strings.CutPrefix(text, "-")
	if !d.negative {
		text = strings.TrimPrefix(text, "+")
	}
	if i := strings.IndexAny(text, "eE"); i >= 0 {
		exponent, err := strconv.ParseInt(text[i+1:], 10, 32)
		if err != nil {
			return decimal{}, false
		}
		text, d.exponent = text[:i], int(exponent)
	}
	whole, fraction, _ := strings.Cut(text, ".")
	digits := whole + fraction
	if digits == "" || strings.Trim(digits, "0123456789") != "" {
		return decimal{}, false
	}
	digits = strings.TrimLeft(digits, "0")
	if digits == "" {
		return decimal{}, true
	}
	d.exponent += len(digits) - len(fraction) - 1
	d.digits = strings.TrimRight(digits, "0")
	return d, true
}

// ParseNumber returns a number as decimal text without exponent or needless zeros.
func ParseNumber(text string) ([]byte, *pb.LeaseFailure) {
	d, ok := parseDecimal(text)
	switch {
	case text == "":
		return nil, invalid("The parameter cannot be converted to a numeric value")
	case !ok:
		return nil, invalid("The parameter cannot be converted to a numeric value: %.256s", strings.ToValidUTF8(text, "?"))
	case d.exponent > maxExponent:
		return nil, invalid("Number overflow. Attempting to store a number with magnitude larger than supported range")
	case d.exponent < minExponent:
		return nil, invalid("Number underflow. Attempting to store a number with magnitude smaller than supported range")
	case len(d.digits) > maxDigits:
		return nil, invalid("Attempting to store more than 38 significant digits in a Number")
	}
	switch point := d.exponent + 1; {
	case point <= 0:
		text = "0." + strings.Repeat("0", -point) + d.digits
	case point >= len(d.digits):
		text = d.digits + strings.Repeat("0", point-len(d.digits))
	default:
		text = d.digits[:point] + "." + d.digits[point:]
	}
	if d.negative {
		text = "-" + text
	}
	return []byte(text), nil
}

// sum returns a + sign*b for canonical numbers. Like DynamoDB, it fails instead of rounding.
func sum(a, b []byte, sign int64) (*pb.Value, *pb.LeaseFailure) {
	var x, y big.Rat
	x.SetString(string(a))
	y.SetString(string(b))
	x.Add(&x, y.Mul(&y, big.NewRat(sign, 1)))
	text, f := ParseNumber(x.FloatString(max(len(a), len(b))))
	return &pb.Value{Type: pb.Value_TYPE_N, Scalar: text}, f
}

// sortableNumber returns bytes that sort in the order of the numbers. Zero is 0x80. A positive number is 0xc0, its exponent
// shifted into 0 to 255, its digits, and a zero byte. A negative number has all those bytes inverted, so it sorts before zero,
// and in reverse order of magnitude. The final byte makes -1.5 sort before -1.
func sortableNumber(text []byte) []byte {
	d, _ := parseDecimal(string(text))
	if d.digits == "" {
		return []byte{0x80}
	}
	out := append(append([]byte{0xc0, byte(d.exponent - minExponent)}, d.digits...), 0)
	if d.negative {
		for i := range out {
			out[i] = ^out[i]
		}
	}
	return out
}

// numberSize returns the bytes that DynamoDB counts for a number: one for the exponent, one for each digit in base 100, and one
// for a minus. Halving the exponents of the first and the last decimal digit gives their positions in base 100.
func numberSize(text []byte) int {
	d, _ := parseDecimal(string(text))
	if d.digits == "" {
		return 1
	}
	size := 2 + d.exponent>>1 - (d.exponent-len(d.digits)+1)>>1
	if d.negative {
		size++
	}
	return size
}
