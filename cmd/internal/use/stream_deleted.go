package use

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"shardstream/admin/health"
	"shardstream/cmd/internal/cli"
	"shardstream/cmd/internal/connect"
	"shardstream/cmd/internal/control"
	"shardstream/internal/text"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// protectFlags are the flags that protect and unprotect share.
type protectFlags struct {
	streamFlags
	cli.JSONFlag
}

func (f *protectFlags) set(e *cli.Env, protected bool, result string) error {
	cluster, s, err := f.open(e)
	if err != nil {
		return err
	}
	if err := cluster.Protect(e.Ctx, s.Name, protected); err != nil {
		return err
	}
	return f.PrintDone(e, "stream "+s.Name+" "+result)
}

type streamProtectCmd struct{ protectFlags }

func (streamProtectCmd) Help() string {
	return `DeleteStream fails for a protected stream with ResourceInUseException, and so does 'terraform destroy'. Only an
operator can remove the protection: no access key can. Clients can still shorten the retention and delete queues.
They can't trim the stream or lower its size limit, but an existing limit still applies.

Examples:
  shardstream stream protect orders`
}

func (c *streamProtectCmd) Run(e *cli.Env) error { return c.set(e, true, "is protected from deletion") }

type streamUnprotectCmd struct{ protectFlags }

func (streamUnprotectCmd) Help() string {
	return `Examples:
  shardstream stream unprotect orders`
}

func (c *streamUnprotectCmd) Run(e *cli.Env) error { return c.set(e, false, "is not protected") }

// keptStreams returns the deleted streams that the cluster keeps, by name and then in the order of
// their deletion.
func keptStreams(m *metadata.View) (kept []*metadata.Stream) {
	for s := range m.All {
		if metadata.IsSoftDeleted(s.Stream) {
			kept = append(kept, s)
		}
	}
	slices.SortFunc(kept, func(a, b *metadata.Stream) int {
		return cmp.Or(cmp.Compare(a.Deletion.Name, b.Deletion.Name), cmp.Compare(a.Deletion.AtMs, b.Deletion.AtMs), cmp.Compare(a.Id, b.Id))
	})
	return kept
}

// deletedRow is a kept stream as --json prints it.
type deletedRow struct {
	control.Stream
	Deleted   string `json:"deleted"`
	KeptUntil string `json:"keptUntil"`
	// AwaitsMirror means that a mirror has replaced the stream, and that KeptUntil can become earlier when it has caught up.
	AwaitsMirror bool `json:"awaitsMirror,omitempty"`
}

func (c *streamListCmd) printDeleted(e *cli.Env, m *metadata.View) error {
	rows := []deletedRow{}
	for _, s := range keptStreams(m) {
		until := metadata.AddUptime(m.Cluster, s.Deletion.AtMs, time.Duration(s.Deletion.KeepMs)*time.Millisecond, time.Now().UnixMilli())
		r := deletedRow{control.StreamInMetadata(s), text.Time(s.Deletion.AtMs), text.Time(until), metadata.AwaitedMirror(s.Stream) != ""}
		r.Name, r.Status = s.Deletion.Name, "DELETED"
		rows = append(rows, r)
	}
	if len(rows) == 0 && !c.JSON {
		_, err := fmt.Fprintln(e.Stdout, "no deleted streams (brokers keep them for --keep-deleted)")
		return err
	}
	const header = "NAME\tID\tSHARDS\tRETENTION\tCREATED\tDELETED\tKEPT UNTIL"
	return cli.PrintList(e, c.JSON, "streams", rows, header, func(w io.Writer, r deletedRow) {
		if r.AwaitsMirror {
			r.KeptUntil += " (its mirror has not caught up)"
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%dh\t%s\t%s\t%s\n", r.Name, *r.ID, r.Open, r.Retention, r.Created, r.Deleted, r.KeptUntil)
	})
}

// keptFlags are the flags that undelete and purge share.
type keptFlags struct {
	connect.ClusterFlags
	cli.JSONFlag
	ID uint64 `name:"id" env:"-" placeholder:"ID" help:"The stream's id, instead of its name or if several deleted streams have the name. 'shardstream stream list --deleted' shows the ids."`
}

// find returns a view, and the kept streams in it that match name and --id. An empty name and the id 0 match all. It fails if no
// stream matches, or if more than one does and several is false.
//
// replaced is for an undo. If the live stream with the name has replaced one of the matches, find then returns only that match.
func (f *keptFlags) find(e *cli.Env, name string, several, replaced bool) (*health.View, []*metadata.Stream, error) {
	v, err := f.View(e.Ctx)
	if err != nil {
		return nil, nil, err
	}
	name = control.NameIn(v, name)
	found := slices.DeleteFunc(keptStreams(v.Meta), func(s *metadata.Stream) bool {
		hasName := name == "" || s.Deletion.Name == name
		hasID := f.ID == 0 || s.Id == f.ID
		return !hasName || !hasID
	})
	if holder := v.Meta.StreamByName(name); replaced && holder != nil {
		for _, s := range found {
			if s.Deletion.GetReplacement().GetStreamId() == holder.Id {
				return v, []*metadata.Stream{s}, nil
			}
		}
	}
	const see = "(see 'shardstream stream list --deleted')"
	if len(found) > 1 && !several {
		return nil, nil, fmt.Errorf("%d deleted streams have the name %s: choose one with --id %s", len(found), name, see)
	}
	if len(found) > 0 {
		return v, found, nil
	}
	return nil, nil, errors.New("the cluster keeps no deleted stream with that name or id " + see)
}

type streamUndeleteCmd struct {
	keptFlags
	Name string `arg:"" optional:"" help:"The name that the stream had."`
	As   string `env:"-" placeholder:"NAME" help:"Bring the stream back under this name. If it has data keys or resource policies, this works only after a replacement or its undo."`

	UndoReplace bool `env:"-" help:"Undo 'mirror create --replace': delete the mirror, and give its name and consumers back to the stream."`
	cli.ConfirmFlag
	cli.LossFlag
}

func (streamUndeleteCmd) Help() string {
	return `Brings a deleted stream back with its records, sequence numbers, consumers, mappings, tags and settings. Brokers keep a
deleted stream for --keep-deleted (24 hours), and its records continue to expire meanwhile. If a new stream has taken the
name, delete the new stream first, or use --as.

A stream that a mirror has replaced comes back fenced, and with its lease tables. After --undo-replace, the brokers keep
the mirror as a deleted stream for at least its retention period, and --as brings it back. If the mirror has records that
the old stream lacks, the command changes nothing until you accept that loss.

Examples:
  shardstream stream list --deleted
  shardstream stream undelete orders
  shardstream stream undelete orders --id 7 --as orders-old
  shardstream stream undelete orders --undo-replace`
}

func (c *streamUndeleteCmd) Run(e *cli.Env) error {
	if c.Name == "" && c.ID == 0 {
		return cli.Usagef("name a deleted stream, or give its --id (see 'shardstream stream list --deleted')")
	}
	if c.UndoReplace && c.As != "" {
		return cli.Usagef("--undo-replace brings the stream back under its own name, so it takes no --as")
	}
	given := cmp.Or(c.As, c.Name)
	name, _ := control.ParseStreamARN(given)
	if given != "" && !cli.ValidName(name) {
		return cli.Usagef("%q: a stream's name is 1 to 128 letters, digits, '_', '.' or '-'", name)
	}
	v, found, err := c.find(e, c.Name, false, c.UndoReplace)
	if err != nil {
		return err
	}
	name = cmp.Or(name, found[0].Deletion.Name)
	// A stream that a replacement or its undo has deleted needs more checks before it takes its name back.
	if found[0].Deletion.Replacement != nil && name == found[0].Deletion.Name {
		if err := c.confirmUndo(e, v, found[0]); err != nil {
			return err
		}
	}
	undelete := &pb.UndeleteStream{StreamId: found[0].Id, Name: name, UndoReplace: c.UndoReplace}
	result, err := c.Brokers().Propose(e.Ctx, &pb.Command{Op: &pb.Command_UndeleteStream{UndeleteStream: undelete}})
	if err != nil {
		return err
	}
	var functions []string
	for _, m := range found[0].Mappings {
		functions = append(functions, m.Settings.GetFunction())
	}
	back := "stream " + name + " is back"
	if functions != nil {
		back += ", with its records" + andMappings(functions)
	}
	if tables := result.GetDetail(); tables != "" {
		back += "; " + tables
	}
	if found[0].Policy != "" && name != found[0].Deletion.Name {
		fmt.Fprintf(e.Stderr, "warning: stream %s denies all access, because its resource policy applied only to the old name. "+
			"To open it, call DeleteResourcePolicy or PutResourcePolicy with an unrestricted access key\n", name)
	}
	if found[0].FencedMs != 0 {
		fmt.Fprintf(e.Stderr, "the stream is fenced; to accept puts: shardstream stream unfence %s\n", name)
	}
	return c.PrintDone(e, back+"; to prevent another deletion: shardstream stream protect "+name)
}
