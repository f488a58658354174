package archive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"shardstream/internal/bucket"
	"shardstream/internal/foreign"
	"shardstream/internal/parallel"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// The marker and the cluster's id can't reveal two mistakes: brokers that use different copies of the bucket, and a second
// cluster that runs from copies of the disks. Stamps reveal both. A stamp is a small object whose key has a node's id, an
// increasing number and a random token.
//
// A broker announces a new stamp in the metadata, stores it, and asks the other brokers to read it. A broker that can't read
// the stamp has another copy of the bucket (T1). A stamp that the metadata has not announced comes from another copy of the
// cluster (T4). The cluster that finds such a stamp stops uploading and deleting. It also stores an objection, an object that
// tells the other copy to stop deleting.

const (
	// stampEvery is the longest time between two stamps of a node. A cluster that starts from an older copy of the disks
	// finds a stamp that it does not know before it writes its own. So the copy stops, and the original keeps uploading.
	stampEvery = 10 * time.Minute
	// askTimeout limits the question to another broker, and fencedTimeout to a fenced broker. The other
	// broker needs time for a call to the bucket, or a slow bucket would look like a copy.
	askTimeout    = callTimeout + 5*time.Second
	fencedTimeout = time.Second
)

// postponed is the reason for which a node waits, although nothing has failed.
type postponed string

func (p postponed) Error() string { return string(p) }

func isPostponed(err error) bool { return errors.As(err, new(postponed)) }

// stamping is what the rounds remember of this node's stamps.
type stamping struct {
	token uint64 // of the next stamp; it stays until the bucket has that stamp
	key   string // of the newest stamp in the bucket
	at    time.Time
	// seenBy describes the brokers that have read the newest stamp. It is empty unless all have.
	seenBy string
}

// vouch returns nil if all brokers share this node's bucket, and no other copy of the cluster writes to it. It stores a new
// stamp if uploads is set, if the peers have changed, or after stampEvery. Otherwise the last stamp is proof enough. Among
// the peers' errors, a real failure takes precedence over a postponement.
func (a *Archive) vouch(ctx context.Context, uploads bool) error {
	if err := a.findOwnStamp(ctx); err != nil && !isPostponed(err) {
		return err
	}
	state := a.control.Meta.State()
	peers, description := a.peers(state)
	if !uploads && a.stamping.seenBy == description && time.Since(a.stamping.at) < stampEvery {
		return nil
	}
	a.stamping.seenBy = ""
	if err := a.stamp(ctx, state); err != nil {
		return err
	}
	if err := a.readOwnStamp(ctx); err != nil {
		return err
	}
	errs := make([]error, len(peers))
	parallel.Each(peers, len(peers), func(i int, peer *pb.Broker) { errs[i] = a.ask(ctx, state, peer) })
	if err := cmp.Or(cmp.Or(slices.DeleteFunc(slices.Clone(errs), isPostponed)...), cmp.Or(errs...)); err != nil {
		return err
	}
	a.stamping.seenBy = description
	return nil
}

// readOwnStamp returns nil once this node has read from the bucket. A single broker has no peer that would notice that the
// credentials allow writes, but no reads.
func (a *Archive) readOwnStamp(ctx context.Context) error {
	if a.hasRead {
		return nil
	}
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	if _, err := a.cfg.Bucket.Get(ctx, a.stamping.key); err != nil {
		return fmt.Errorf("records stay on the disks, because readers could not get them from the archive: %w", err)
	}
	a.hasRead = true
	return nil
}

// findOwnStamp returns nil if the bucket has this node's newest stamp, and no stamp of another copy of
// the cluster. Otherwise the chunks may have changed too, so the node forgets what it has checked.
func (a *Archive) findOwnStamp(ctx context.Context) error {
	keys, err := a.survey(ctx)
	if err == nil && !slices.Contains(keys, a.stamping.key) {
		err = postponed("its stamp has vanished from the archive")
	} else if !errors.Is(err, errCopy) {
		return err
	}
	a.stamping.seenBy = ""
	for _, p := range a.progress {
		p.forgetUpload()
		*p = progress{epoch: p.epoch, oldest: p.oldest, oldestMs: p.oldestMs}
	}
	return err
}

// peers returns the other brokers that have found the marker, and a text that changes when one of them
// joins, restarts or returns.
func (a *Archive) peers(state *metadata.State) (peers []*pb.Broker, description string) {
	for _, b := range state.Brokers() {
		hasFoundMarker := slices.Contains(state.Cluster().GetArchive().GetNodes(), b.NodeId)
		if b.NodeId != a.control.Node && b.State != pb.BrokerState_BROKER_STATE_GONE && hasFoundMarker {
			peers, description = append(peers, b), description+fmt.Sprintln(b.NodeId, b.Incarnation, isDown(b))
		}
	}
	return peers, description
}

func isDown(b *pb.Broker) bool {
	return b.State == pb.BrokerState_BROKER_STATE_FENCED || b.State == pb.BrokerState_BROKER_STATE_STOPPING
}

// stamp replaces this node's stamp. If two copies of the cluster do that at once, at least one of them
// finds the other's stamp afterwards.
func (a *Archive) stamp(ctx context.Context, state *metadata.State) error {
	node, known := a.control.Node, metadata.StampOf(state.Cluster(), a.control.Node)
	a.stamping.token = cmp.Or(a.stamping.token, rand.Uint64())
	s := &pb.ArchiveStamp{NodeId: node, Token: a.stamping.token}
	if known.GetToken() == s.Token {
		s = known
	} else {
		s.Number = known.GetNumber() + 1
		c := &pb.StampArchive{Stamp: s, Incarnation: a.incarnation, Location: a.cfg.Location}
		if err := a.propose(ctx, &pb.Command{Op: &pb.Command_StampArchive{StampArchive: c}}); err != nil {
			return postponed("the metadata has not recorded its stamp: " + err.Error())
		}
	}
	key := stampKey(state.Cluster().GetId(), s)
	if err := a.put(ctx, key, []byte(stampText)); err != nil {
		return err
	}
	a.stamping = stamping{key: key, at: time.Now()}
	keys, err := a.survey(ctx)
	for _, old := range keys {
		if _, s := parseStamp(old); old != key && s.NodeId == node {
			if err := a.delete(ctx, old); err != nil {
				a.logger.Warn("can't delete an old stamp from the archive; the node tries again", "error", foreign.ForOperator(err))
				break
			}
		}
	}
	return err
}

// ask returns nil if another broker can read this node's stamp, or is down.
func (a *Archive) ask(ctx context.Context, state *metadata.State, b *pb.Broker) error {
	timeout := askTimeout
	if isDown(b) {
		timeout = fencedTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var answer *pb.FindStampResponse
	conn, err := a.control.Conns.To(ctx, b.NodeId, b.GrpcAddress)
	if err == nil {
		answer, err = pb.NewDataClient(conn).FindStamp(ctx, &pb.FindStampRequest{Key: a.stamping.key})
	}
	switch {
	case err != nil && !isDown(b):
		return postponed(fmt.Sprintf("broker %s has not confirmed that it has the same archive", b.NodeId))
	case answer.GetProblem() != "":
		return fmt.Errorf("broker %s, with --archive %q, can't read what broker %s writes to %q, so records stay on the disks: give all brokers the same --archive, and not copies of it (%s)",
			b.NodeId, answer.Location, a.control.Node, a.cfg.Location, answer.Problem)
	}
	return nil
}

// FindStamp reads another broker's stamp from this node's bucket. It refuses other clusters, because a
// recovered cluster may know this node's address as that of a broker which is down.
func (a *Archive) FindStamp(ctx context.Context, key string) (*pb.FindStampResponse, error) {
	if cluster, _ := parseStamp(key); cluster != a.control.Meta.State().Cluster().GetId() {
		return nil, stream.Errorf(stream.Invalid, "archive.FindStamp", "%q is not a stamp of this cluster", key)
	}
	answer := &pb.FindStampResponse{Location: a.cfg.Location}
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	if a.cfg.Bucket == nil {
		answer.Problem = "it has no archive"
	} else if _, err := a.cfg.Bucket.Get(ctx, key); err != nil {
		answer.Problem = err.Error()
	}
	return answer, nil
}

var errCopy = errors.New("a copy of this cluster's disks has written to the archive, or the cluster has gone back in time")

// survey returns the keys of this cluster's stamps. If the metadata does not know one of them, survey
// returns errCopy, and stores an objection, which stops the deletions of the stamp's writer (T4).
func (a *Archive) survey(ctx context.Context) (keys []string, _ error) {
	ctx, cancel := bucket.UntilStalled(ctx, callTimeout)
	defer cancel()
	objects, err := a.cfg.Bucket.List(ctx, stampsDir)
	if err != nil {
		return nil, err
	}
	cluster := a.control.Meta.State().Cluster()
	dir := stampsDir + cluster.GetId() + "/"
	objection, objected := dir+objectionName, false
	var others []string
	for _, o := range objects {
		switch id, _ := parseStamp(o.Key); {
		case id == cluster.GetId():
			keys = append(keys, o.Key)
		case o.Key == objection:
			objected = true
		case id != "" && time.Since(o.Modified) < 2*stampEvery && o.Modified.UnixMilli() > cluster.GetRefoundedMs():
			others = append(others, id)
		}
	}
	slices.Sort(others)
	a.others.Store(new(slices.Compact(others)))
	if unknownStamp(cluster, keys) != "" { // this node's metadata may be behind
		state, err := a.control.Newest(ctx)
		if err != nil {
			return nil, fmt.Errorf("can't compare the archive's stamps with the metadata: %w", err)
		}
		if key := unknownStamp(state.Cluster(), keys); key != "" {
			_ = a.put(ctx, objection, []byte(objectionText)) // the next round repeats it
			return nil, fmt.Errorf("%w: the metadata does not know %s. This cluster neither uploads nor deletes. If it is the copy, stop it. Otherwise stop the copy, and then delete the objects below %s",
				errCopy, strings.TrimPrefix(key, dir), dir)
		}
	}
	if objected {
		a.fail(&a.rival, errors.New("a copy of this cluster's disks runs with the same archive, so no chunk is deleted: stop the copy"))
		if a.control.Meta.IsLeader() { // only the raft leader deletes chunks, and it has seen the objection now
			_ = a.delete(ctx, objection) // the next round repeats it
		}
	}
	return keys, nil
}

// unknownStamp returns the key of a stamp that the metadata has not announced, or "". The metadata has only each node's
// newest stamp. A lower number counts as a leftover. A higher number, or the same number with another token, is foreign.
func unknownStamp(cluster *pb.ClusterInfo, keys []string) string {
	for _, key := range keys {
		_, s := parseStamp(key)
		known := metadata.StampOf(cluster, s.NodeId)
		isNewer := s.Number > known.GetNumber()
		hasOtherToken := s.Number != 0 && s.Number == known.GetNumber() && s.Token != known.Token
		if isNewer || hasOtherToken {
			return key
		}
	}
	return ""
}
