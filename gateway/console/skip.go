package console

import (
	"net/http"
	"strconv"

	"shardstream/admin/lag"
	"shardstream/gateway/access/permission"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/kinesis"
	"shardstream/metadata"
)

// batchRef names a failing batch of an event source mapping.
type batchRef struct {
	Name  string `json:"name"`
	Shard uint32 `json:"shard"`
	Batch string `json:"batch"`
}

type batchResponse struct {
	State lag.BatchState `json:"state"`
}

var errBatchRef = kinesis.InvalidArgument(`Pass a mapping's UUID as "name", and the "shard" and the id ("batch") of its failing batch.`)

// mapping returns the batch's mapping, if the caller may see it.
func (ref batchRef) mapping(c *operation.Call, m *metadata.View) (lag.StreamMapping, *kinesis.Error) {
	if ref.Name == "" || ref.Batch == "" {
		return lag.StreamMapping{}, errBatchRef
	}
	source, mapping := m.Mapping(ref.Name)
	if mapping == nil || !c.Allows(seeMapping, permission.MappingOf(source, mapping), m) {
		missing := refuse(http.StatusNotFound, kinesis.CodeResourceNotFound, "This mapping does not exist, or your key may not see it.")
		return lag.StreamMapping{}, missing
	}
	return lag.StreamMapping{Stream: source, Mapping: mapping}, nil
}

func (s *Console) getBatch(c *operation.Call, r Request) (any, *kinesis.Error) {
	shard, err := strconv.ParseUint(r.Query.Get("shard"), 10, 32)
	if err != nil {
		return nil, errBatchRef
	}
	m := c.Metacache.Load()
	ref := batchRef{r.Query.Get("name"), uint32(shard), r.Query.Get("batch")}
	found, failure := ref.mapping(c, m)
	if failure != nil {
		return nil, failure
	}
	state, _, err := s.survey.LagCluster(m).FindBatch(c.Context(), found, ref.Shard, ref.Batch)
	if err != nil {
		return nil, batchUnknown(c, err)
	}
	return batchResponse{state}, nil
}

// skipBatch asks the mapping's gateway to discard a batch. The caller learns the result from getBatch.
func (s *Console) skipBatch(c *operation.Call, _ string, ref batchRef) (any, *kinesis.Error) {
	c.AuditResources("event-source-mapping", []string{ref.Name})
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	found, failure := ref.mapping(c, m)
	if failure != nil {
		return nil, failure
	}
	mayUpdate := c.Allows(permission.UpdateMapping, permission.MappingOf(found.Stream, found.Mapping), m)
	if !mayUpdate || !mayReadThrough(c, found.Stream, found.Mapping) {
		return nil, refuse(http.StatusForbidden, kinesis.CodeAccessDenied,
			"To skip a batch, your key needs %s, and permission to read the mapping's source.", permission.UpdateMapping)
	}
	cluster := s.survey.LagCluster(m)
	state, batch, err := cluster.FindBatch(c.Context(), found, ref.Shard, ref.Batch)
	switch {
	case err != nil:
		return nil, batchUnknown(c, err)
	case state == lag.BatchGone:
		return nil, refuse(http.StatusConflict, "BatchNotFailing", "Nothing was skipped, because the mapping is no longer retrying this batch.")
	case state == lag.BatchSkipped:
		return batchResponse{state}, nil
	}
	c.AuditResources("event-source-mapping", []string{ref.Name + "/" + batch.FirstSequence + "-" + batch.LastSequence})
	if err := cluster.Assignments().RequestSkip(c.Context(), ref.Name, ref.Batch); err != nil {
		return nil, batchUnknown(c, err)
	}
	return batchResponse{state}, nil
}

func batchUnknown(c *operation.Call, err error) *kinesis.Error {
	return refuse(http.StatusServiceUnavailable, kinesis.CodeServiceUnavailable,
		"The state of the batch is unknown, so try again: %s.", showProblem(c, err.Error()))
}
