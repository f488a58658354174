package e2e

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

func TestDeletedStreamsAreNeverPurgedEarly(t *testing.T) {
	t.Parallel()
	const small = 104
	streams := "large:5000,last:1"
	for i := range small {
		streams += fmt.Sprintf(",s%d:1", i)
	}
	s := startSite(t, "--keep-deleted", "24h", "--stream", streams)
	for i := range small {
		_, err := s.k.DeleteStream(t.Context(), &kinesis.DeleteStreamInput{StreamName: new(fmt.Sprint("s", i))})
		must(t, err)
	}
	s.run("stream delete large --yes")
	s.fails("stream delete last --yes", "shardstream stream purge")
	kept := s.operate("stream list --deleted")
	for i := range small {
		must(t, lacks(kept, fmt.Sprintf("s%d ", i)))
	}
	s.operate("stream purge large --yes")
	s.run("stream delete last --yes")
}
