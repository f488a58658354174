package transport

import (
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
)

func TestRefusalOfADynamoDBRequestHasAChecksum(t *testing.T) {
	a := refusal(DynamoDBType + "; charset=utf-8")
	if want := []Field{{"x-amz-crc32", fmt.Sprint(crc32.ChecksumIEEE(a.Body))}}; !slices.Equal(a.Fields, want) {
		t.Errorf("got %v, want %v", a.Fields, want)
	}
}
