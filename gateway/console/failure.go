package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"shardstream/gateway/cluster/leaders"
	"shardstream/gateway/kinesis"
)

const noQuorum = "the cluster has no quorum, because too few of its brokers respond"

// explainFailure gives a server error a reason that a person can act on. AWS's errors often have no message.
func (s *Console) explainFailure(ctx context.Context, failure *kinesis.Error) *kinesis.Error {
	if failure.Status < http.StatusInternalServerError {
		return failure
	}
	explained := *failure
	if s.lacksQuorum(ctx) {
		explained.Message = strings.TrimSpace(strings.ToUpper(noQuorum[:1]) + noQuorum[1:] + ". " + failure.Message)
	}
	explained.Message = cmp.Or(explained.Message, "The request has failed or timed out in the cluster."+leaders.SeeStatus)
	return &explained
}

func (s *Console) lacksQuorum(ctx context.Context) bool {
	cluster, err := s.survey.Cluster(ctx)
	return err == nil && !cluster.HasQuorum()
}
