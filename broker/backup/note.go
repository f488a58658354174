package backup

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unicode"

	"shardstream/admin"
	"shardstream/internal/rpc"
	"shardstream/internal/wait"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
)

// This file tells the cluster how each run has ended, so that its status and metrics can report failed
// and overdue backups. The metadata keeps one note for each location.

const (
	// noteTimeout is short, because a job that is being stopped still notes its failure.
	noteTimeout = 10 * time.Second
	// The limits of a note's texts, in bytes. Their sum is well below metadata.MaxBackupNote.
	maxLocation = 256
	maxProblem  = 1024
)

// urlSecrets matches the parts of a URL that can have credentials: the user and the query.
var urlSecrets = regexp.MustCompile(`(://)\S*@|(://[^\s?]*)\?\S*`)

// publishable returns a text for metrics and cluster status: one line of at most limit bytes, without
// the credentials of URLs.
func publishable(s string, limit int) string {
	for range 2 { // a URL can have both parts
		s = urlSecrets.ReplaceAllString(s, "$1$2")
	}
	s = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, s)
	if len(s) > limit { // the checksum keeps long locations apart
		sum := fmt.Sprintf("... %08x", crc32.ChecksumIEEE([]byte(s)))
		s = strings.ToValidUTF8(s[:limit-len(sum)], "") + sum
	}
	return s
}

// LocationName returns the name under which a cluster knows a location of its backups.
func LocationName(location, endpoint string) string {
	if strings.HasPrefix(location, "s3://") {
		location = strings.TrimRight(location, "/")
		if u, err := url.Parse(endpoint); err == nil && u.Host != "" {
			location += " at " + u.Host
		}
	} else if abs, err := filepath.Abs(location); err == nil {
		location = abs
	}
	return publishable(location, maxLocation)
}

// NoteOutcome stores in the cluster how a run has ended, even if ctx has ended.
func NoteOutcome(ctx context.Context, source Source, location string, r Result, failure error, maxAge time.Duration) error {
	o := &pb.BackupOutcome{
		Name: r.Name, Rival: publishable(r.Rival, maxLocation),
		MaxAgeMs: maxAge.Milliseconds(), FeatureLevel: metadata.FeatureLevel,
	}
	if failure != nil {
		o.Problem = publishable(failure.Error(), maxProblem)
	}
	return source.Note(context.WithoutCancel(ctx), &pb.NoteBackup{Location: location, Step: &pb.NoteBackup_Outcome{Outcome: o}})
}

// Forget removes a location from the cluster's notes.
func Forget(ctx context.Context, source Source, location string) error {
	view, err := source.Metadata(ctx)
	if err != nil {
		return err
	}
	if metadata.BackupNote(view.Cluster, location) == nil {
		var known []string
		for _, n := range view.Cluster.GetBackups() {
			known = append(known, n.Location)
		}
		return fmt.Errorf("the cluster knows of no backup to %s; it knows %q", location, known)
	}
	return source.Note(ctx, &pb.NoteBackup{Location: location, Step: &pb.NoteBackup_Forget{Forget: true}})
}

func (c *Cluster) Note(ctx context.Context, n *pb.NoteBackup) error {
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	for {
		// Each attempt reads the metadata, to find a broker that answers.
		client, address, err := c.noteTaker(ctx)
		if err != nil {
			return err
		}
		r, err := client.Propose(ctx, &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: n}}})
		switch {
		case err == nil && r.Result.GetError() != pb.ErrorKind_ERROR_KIND_NONE:
			return errors.New(r.Result.Detail)
		case err == nil:
			return nil
		case admin.Denied(err) || wait.For(ctx, retryPause) != nil:
			return admin.BrokerError(address, err)
		}
	}
}

// noteTaker returns a broker that has the newest metadata.
func (c *Cluster) noteTaker(ctx context.Context) (_ pb.ClusterClient, address string, _ error) {
	view, err := c.Metadata(ctx)
	if err != nil {
		return nil, "", err
	}
	if err := metadata.CheckMinLevel(view.Brokers); err != nil {
		return nil, "", err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	conn, err := c.connLocked(rpc.AnyNode, c.view.AskedAt)
	return pb.NewClusterClient(conn), c.view.AskedAt, err
}
