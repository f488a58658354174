package mirrors

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"shardstream/admin/mirrorcheck"
	"shardstream/admin/mirrorcheck/definition"
	"shardstream/gateway/api/operation"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/mirrors/copier"
	"shardstream/gateway/delivery/mirrors/restrict"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/gateway/kinesis"
	"shardstream/internal/foreign"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

var errNoDefinitions = errors.New("only Shardstream reports them, through the console API. " +
	"Omit --with-settings, and configure the mirror by hand")

// Settings returns the definitions of a source and of the local stream, which need not exist. It changes no setting: the
// caller copies the settings through the ordinary API, with its own permissions. The caller is unrestricted.
func Settings(c *operation.Call, roles *deliveryroles.Set, name string, in mirrorcheck.Request) (*definition.Sites, *kinesis.Error) {
	m, failure := c.Linearizable()
	if failure != nil {
		return nil, failure
	}
	mirror, failure := newMirror(in, name, m.Cluster.AccountId, c.Clock.NowMs())
	if failure != nil {
		return nil, failure
	}
	v := m.StreamByName(name)
	if v == nil || metadata.IsDeleted(v.Stream) {
		v = &metadata.Stream{Stream: &pb.Stream{Name: name}}
	}
	if v.Mirror != nil {
		if v.Mirror.RoleArn != mirror.RoleArn || (in.Source != "" && in.Source != v.Mirror.Source) {
			return nil, conflict(kinesis.CodeResourceInUse, "Stream %s is a mirror with another role or source.", name)
		}
		mirror = v.Mirror
	}
	c.AuditResources("stream", []string{name + "/mirror/" + mirror.Source})
	inventory, err := fetchDefinitions(c.Client, roles, mirror, v)
	if err != nil {
		message := "Cannot determine the source's settings: " + foreign.Reveal(source.Detail(err)) + "."
		return nil, &kinesis.Error{Status: http.StatusFailedDependency, Code: "CannotMirror", Message: message}
	}
	if failure := noteCopyable(c, m, v, inventory); failure != nil {
		return nil, failure
	}
	local := viewer{c, m, v}.definitions()
	if v.Mirror == nil { // only a replacement can give this stream the source's settings
		local = restrict.AfterReplacement(restrict.Source{Set: *inventory.Definitions, IsComplete: true}, local)
	}
	return &definition.Sites{
		Source:          *inventory.Definitions,
		Local:           local,
		IsMirror:        v.Mirror != nil,
		MissingTables:   copier.UncopiedTables(m, inventory.LeaseTables),
		AmbiguousTables: copier.UncopiedTables(m, inventory.AmbiguousTables),
		Incomplete:      slices.Concat(inventory.Hidden, inventory.Unreadable),
	}, nil
}

// noteCopyable adds the grants and consumers that the caller is about to copy to the mirror's history of what came from the
// source (restrict.History). The source may revoke one of them before the copier has seen it. Without the entry, the mirror
// would take the copy for its operator's own, and keep it.
func noteCopyable(c *operation.Call, m *metadata.View, v *metadata.Stream, inventory source.Inventory) *kinesis.Error {
	if v.Status != pb.StreamStatus_STREAM_STATUS_ACTIVE || inventory.HiddenRestrictions(definition.Of(m, v)) != nil {
		return nil
	}
	c.Within(c.Client, time.Now().Add(c.Config.RequestTimeout))
	m = c.Metacache.Load()
	_, err := planRestrictions(c, m, m.Stream(v.Id), restrict.Source{Set: *inventory.Definitions, IsComplete: true})
	if err != nil {
		return c.Fail(err, operation.Subject{Name: v.Name, Account: m.Cluster.AccountId})
	}
	return nil
}

// fetchDefinitions returns an inventory that has definitions.
func fetchDefinitions(ctx context.Context, roles *deliveryroles.Set, mirror *pb.Mirror, local *metadata.Stream) (source.Inventory, error) {
	from, err := roles.Source(mirror.RoleArn, mirror.Source)
	if err != nil {
		return source.Inventory{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	inventory, err := from.Inventory(ctx)
	switch {
	case errors.Is(err, source.ErrNoInventory), err == nil && inventory.Definitions == nil:
		err = errNoDefinitions
	case err == nil && local.Mirror != nil:
		err = inventory.CheckSourceOf(mirror.Id, local.CreatedMs)
	}
	return inventory, err
}
