package bucket

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"testing"
)

func TestPredictionFollowsTheParts(t *testing.T) {
	part := bytes.Repeat([]byte{7}, PartSize)
	p, first, second := NewPrediction(), md5.Sum(part), md5.Sum([]byte("xy"))
	_, _ = p.Write(part)
	if got := p.Found(); got != (Found{PartSize, fmt.Sprintf("%x", first)}) {
		t.Errorf("one part: got %v", got)
	}
	p = NewPrediction()
	_, _ = p.Write(part[1:])
	_, _ = p.Write([]byte("\x07xy"))
	if got := p.Found(); got != (Found{PartSize + 2, fmt.Sprintf("%x-2", md5.Sum(append(first[:], second[:]...)))}) {
		t.Errorf("two parts: got %v", got)
	}
}
