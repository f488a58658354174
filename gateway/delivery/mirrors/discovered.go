package mirrors

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"shardstream/admin/lag"
	"shardstream/gateway/delivery/deliveryroles"
	"shardstream/gateway/delivery/outcall/source"
	"shardstream/internal/foreign"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// discovery adds the lease tables that a Shardstream source reports to a new mirror. The caller has not named them, so
// it skips those that may belong to unrelated applications. The mirror's status reports each skipped table as missing.
type discovery struct {
	roles      *deliveryroles.Set
	mirror     *pb.Mirror
	streamName string

	tables   []*pb.Table
	warnings []string
}

// run adds the tables that the source reports. A table with the layout of a known consumer library is required, and any other
// is optional. The required ones come first, so that optional tables use up neither metadata.MaxMirrorTables nor the deadline.
func (d *discovery) run(ctx context.Context, from *source.Stream, listed []source.Shard) error {
	inventory, err := from.Inventory(ctx)
	if err != nil && !errors.Is(err, source.ErrNoInventory) {
		return err
	}
	isFull := func() bool { return len(d.mirror.Tables) >= metadata.MaxMirrorTables }
	add := func(t *pb.Table) error {
		err := checkItems(ctx, from, t, listed)
		if err == nil {
			d.tables, d.mirror.Tables = append(d.tables, t), append(d.mirror.Tables, t.Name)
		}
		return err
	}
	var optional []*pb.Table
	for _, name := range slices.Compact(slices.Sorted(slices.Values(inventory.LeaseTables))) {
		if !tableName().MatchString(name) || slices.Contains(d.mirror.Tables, name) || isFull() {
			continue
		}
		t, err := from.Table(ctx, name)
		if err != nil {
			return err
		}
		if !lag.HasKnownLayout(t) {
			optional = append(optional, t)
		} else if err := add(t); err != nil {
			return err
		}
	}
	for _, t := range optional {
		if isFull() {
			break
		}
		if err := add(t); err != nil {
			d.skip(t, foreign.Reveal(source.Detail(err))) // only an unrestricted key gets here
		}
	}
	return nil
}

// has reports whether a table was discovered. d may be nil.
func (d *discovery) has(t *pb.Table) bool { return d != nil && slices.Contains(d.tables, t) }

// isOptional reports whether the mirror is created even if it can't copy a table.
func (d *discovery) isOptional(t *pb.Table) bool { return d.has(t) && !lag.HasKnownLayout(t) }

func (d *discovery) skip(t *pb.Table, reason string) {
	d.warnings = append(d.warnings, fmt.Sprintf("mirror %s does not copy lease table %s: %s", d.streamName, t.Name, reason))
}

// isAtSource reports whether the source's cluster has a local stream too, and so has its current checkpoints.
func (d *discovery) isAtSource(ctx context.Context, v *metadata.Stream) bool {
	if v.Name == d.streamName {
		return true
	}
	if v.Mirror != nil {
		return v.Mirror.RoleArn == d.mirror.RoleArn
	}
	from, err := d.roles.Source(d.mirror.RoleArn, v.Name)
	if err != nil {
		return false
	}
	described, err := from.Describe(ctx)
	return err == nil && described.CreatedMs/1000 == v.CreatedMs/1000
}
