package jsonmatch

import (
	"bytes"
	"cmp"
	"math"
	"strconv"

	"shardstream/internal/jsonscan"
)

// A number keeps its text, because a float64 rounds large integers.
type number struct {
	text  []byte
	value float64
}

func parseNumber(text []byte) (number, bool) {
	value, err := strconv.ParseFloat(string(text), 64)
	return number{text, value}, (err == nil || math.IsInf(value, 0)) && !math.IsNaN(value)
}

// numberIn returns a value that is a number, or a string with a number.
func numberIn(value []byte) (number, bool) { return parseDecimal(jsonscan.Text(value)) }

// parseDecimal is like parseNumber for text that people have written. It allows spaces around the number, and no words
// such as "inf". It drops a fraction of zeros, so that a large integer stays exact.
func parseDecimal(text []byte) (number, bool) {
	text = bytes.TrimSpace(text)
	if len(text) == 0 || len(bytes.TrimLeft(text, "0123456789+-.eE")) > 0 {
		return number{}, false
	}
	n, ok := parseNumber(text)
	if whole, isWhole := bytes.CutSuffix(bytes.TrimRight(text, "0"), []byte(".")); isWhole && len(whole) > 0 {
		n.text = whole
	}
	return n, ok
}

// compare orders two numbers. If two integers round to the same float64, their digits decide.
func (n number) compare(other number) int {
	if n.value != other.value {
		return cmp.Compare(n.value, other.value)
	}
	a, b := bytes.TrimLeft(n.text, "+-0"), bytes.TrimLeft(other.text, "+-0")
	if bytes.ContainsAny(a, ".eE") || bytes.ContainsAny(b, ".eE") {
		return 0
	}
	if n.value < 0 {
		a, b = b, a
	}
	return cmp.Or(cmp.Compare(len(a), len(b)), bytes.Compare(a, b))
}
