package copier

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"

	"shardstream/gateway/delivery/outcall/source"
)

// rejectingSource rejects each iterator until it has listed its shards.
type rejectingSource struct {
	Source
	iteratorErr, listingErr, errAfterListing error
	isMirror                                 bool
}

func (r *rejectingSource) Describe(context.Context) (source.Summary, error) {
	return source.Summary{IsShardstream: true, IsMirror: r.isMirror}, nil
}

func (r *rejectingSource) Iterator(context.Context, uint32, source.Position) (string, error) {
	return "", r.iteratorErr
}

func (r *rejectingSource) Shards(context.Context) ([]source.Shard, error) {
	r.iteratorErr = r.errAfterListing
	return nil, r.listingErr
}

// invalidArgument returns the error of a call that gets InvalidArgumentException.
func invalidArgument(t *testing.T) error {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, `{"__type":"InvalidArgumentException"}`, http.StatusBadRequest)
	}))
	defer server.Close()
	keys := credentials.NewStaticCredentialsProvider("a", "b", "")
	from, _ := source.NewServer(source.Config{URL: server.URL, LeasesURL: server.URL, Region: "eu-west-1", Keys: keys}).Open("orders")
	_, err := from.Iterator(t.Context(), 0, source.Position{})
	return err
}

func TestOnlyAConfirmedRejectionIsADivergence_M7(t *testing.T) {
	rejected, down := invalidArgument(t), source.ErrUnreachable
	for name, c := range map[string]struct {
		isAWS, isMirror, diverges         bool
		number                            string
		listingErr, errAfterListing, want error
	}{
		"undone replacement":     {number: "1", errAfterListing: rejected, diverges: true},
		"slow failback":          {number: "1", isMirror: true, errAfterListing: rejected, want: errSourceBehind},
		"stale gateway":          {number: "1"},
		"gateway without quorum": {number: "1", listingErr: down, errAfterListing: rejected, want: down},
		"leader change":          {number: "1", errAfterListing: down, want: down},
		"AWS":                    {number: "1", isAWS: true, errAfterListing: rejected, want: rejected},
		"no sequence number":     {errAfterListing: rejected, want: rejected},
	} {
		s := &shard{mirror: &mirror{}}
		s.mirror.sourceState.described.IsShardstream = !c.isAWS
		from := &rejectingSource{iteratorErr: rejected, listingErr: c.listingErr, errAfterListing: c.errAfterListing, isMirror: c.isMirror}
		_, err := s.newIterator(t.Context(), from, source.Position{Number: c.number})
		_, diverges := errors.AsType[divergence](err)
		if diverges != c.diverges || !diverges && !errors.Is(err, c.want) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}
