package main

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"shardstream/admin/health"
	"shardstream/admin/health/healthtest"
	"shardstream/internal/rpc"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// Propose accepts a command, unless it drains an unknown node or refusals are left.
func (f *fakeBroker) Propose(_ context.Context, req *pb.ProposeRequest) (*pb.ProposeResponse, error) {
	f.proposed = append(f.proposed, req.Command)
	result := &pb.CommandResult{Index: f.view.Meta.Index}
	if drain := req.Command.GetDrainBroker(); drain != nil && f.view.Nodes[drain.NodeId] == nil {
		result.Error, result.Detail = pb.ErrorKind_ERROR_KIND_NOT_FOUND, `there is no broker "`+drain.NodeId+`"`
	}
	if f.refusals > 0 {
		f.refusals--
		result.Error, result.Detail = pb.ErrorKind_ERROR_KIND_UNAVAILABLE, "the metadata still needs its vote"
	}
	return &pb.ProposeResponse{Result: result}, nil
}

// TestRemoveWaits checks that a removal retries while the metadata needs the broker's vote.
func TestRemoveWaits(t *testing.T) {
	at := serveView(t, healthtest.ThreeNodes(6))["node-1"]
	at.refusals = 2
	code, out, errs := runCLI(t, "", "cluster", "remove", "node-3", "--yes", "--broker", at.address)
	want := "the metadata still needs its vote; nothing was changed yet\nbroker node-3 is removed: its process ends by itself; " +
		"delete its data directory\n"
	if code != exitOK || out != want || errs != "" {
		t.Errorf("status %d\n%s%swant\n%s", code, out, errs, want)
	}
}

func TestCommandsThatChangeACluster(t *testing.T) {
	v := healthtest.ThreeNodes(6)
	fakes := serveView(t, v)
	at := fakes["node-1"]
	for _, c := range []struct {
		args []string
		want string
		code int
	}{
		{[]string{"drain", "node-9"}, `shardstream cluster drain: there is no broker "node-9"; nothing was changed` + "\n", exitFailure},
		{
			[]string{"drain", "node-3"}, "broker node-3 is being drained: 6 replicas left, 2 leaderships, 0 B to copy; it can't finish: " +
				"6 shards of it: each needs 3 other brokers, and only 2 are up: start or add one\n", exitOK,
		},
		{[]string{"undrain", "node-3"}, "broker node-3 is in use again\n", exitOK},
		{
			[]string{"remove", "node-3", "--yes", "--json"},
			`{"done":true,"message":"broker node-3 is removed: its process ends by itself; delete its data directory"}` + "\n", exitOK,
		},
		{[]string{"rebalance"}, "the rebalance has ended\n", exitOK},
		{[]string{"rebalance", "--stop"}, "rebalancing is stopped\n", exitOK},
		{
			[]string{"rebalance", "--wait", "--interval", "0s"},
			"shardstream cluster rebalance: --interval 0s: want more than 0 (see 'shardstream cluster rebalance --help')\n", exitUsage,
		},
	} {
		code, out, errs := runCLI(t, "", append([]string{"cluster"}, append(c.args, "--broker", at.address)...)...)
		if code != c.code || out+errs != c.want {
			t.Errorf("%v: status %d\n%s%swant\n%s", c.args, code, out, errs, c.want)
		}
	}
	if len(at.proposed) != 6 {
		t.Errorf("%d commands were proposed: %v", len(at.proposed), at.proposed)
	}
}

// TestRecoverNamesBrokersThatItLeavesOut checks that recover names fenced brokers and brokers with
// unknown damage. It can't compare their copies, which may have the most records.
func TestRecoverNamesBrokersThatItLeavesOut(t *testing.T) {
	for name, prepare := range map[string]func(*health.View, *fakeBroker){
		"unknown damage": func(_ *health.View, f *fakeBroker) { f.unread = errors.New("not now") },
		"fenced":         func(v *health.View, _ *fakeBroker) { v.Meta.Brokers[2].State = pb.BrokerState_BROKER_STATE_FENCED },
	} {
		t.Run(name, func(t *testing.T) {
			v := healthtest.LostShard()
			fakes := serveView(t, v)
			prepare(v, fakes["node-3"])
			_, out, _ := runCLI(t, "", "cluster", "recover", "--broker", fakes["node-1"].address, "--json")
			var report health.Examination
			if err := json.Unmarshal([]byte(out), &report); err != nil {
				t.Fatalf("%v in %s", err, out)
			}
			if !slices.Contains(report.Unresponsive, "node-3") || len(report.Shards) != 1 || report.Shards[0].Copies[0].Node != "node-1" {
				t.Errorf("node-3 is compared with the others, or is missing from the silent brokers:\n%s", out)
			}
		})
	}
}

// TestRecoverNamesBrokersThatStillRead checks the warning about a broker that has not finished the
// background scan of its files.
func TestRecoverNamesBrokersThatStillRead(t *testing.T) {
	fakes := serveView(t, healthtest.LostShard())
	fakes["node-3"].reading = true
	_, out, _ := runCLI(t, "", "cluster", "recover", "--broker", fakes["node-1"].address)
	if want := "Not all files are read yet by broker node-3: there may be more damage.\n"; !strings.Contains(out, want) {
		t.Errorf("%s is not in:\n%s", want, out)
	}
}

func TestRecoverAfterQuorumLossStopsForAStartingBroker(t *testing.T) {
	v := healthtest.LostShard()
	v.Meta.Stream(1).Shards[0].LastInSync = []uint64{2, 3}
	fakes := serveView(t, v)
	fakes["node-3"].unread = rpc.ToStatus(stream.WithReason(stream.Errorf(stream.Unavailable, "broker", "not yet"), stream.BrokerStarting))
	code, out, _ := runCLI(t, "", "cluster", "recover", "--broker", fakes["node-1"].address, "--accept-loss", "0")
	if code != 1 || len(fakes["node-1"].proposed) > 0 || !strings.Contains(out, "Broker node-3 is still starting") {
		t.Errorf("exit status %d, %d commands proposed:\n%s", code, len(fakes["node-1"].proposed), out)
	}
}

func TestRecoverWithJSONWarnsOfAStartingBroker(t *testing.T) {
	fakes := serveView(t, healthtest.LostShard())
	fakes["node-3"].unread = rpc.ToStatus(stream.WithReason(stream.Errorf(stream.Unavailable, "broker", "not yet"), stream.BrokerStarting))
	_, out, stderr := runCLI(t, "", "cluster", "recover", "--broker", fakes["node-1"].address, "--gone", "node-3", "--json")
	if !json.Valid([]byte(out)) || !strings.Contains(stderr, "Broker node-3 is still starting") {
		t.Errorf("stdout:\n%s\nstderr:\n%s", out, stderr)
	}
}

// Until a recovery has chosen the copies, the metadata does not list a surviving broker's replicas.
func TestRemoveDuringARecoveryFromQuorumLoss(t *testing.T) {
	starting := rpc.ToStatus(stream.WithReason(stream.Errorf(stream.Unavailable, "broker", "not yet"), stream.BrokerStarting))
	for name, c := range map[string]struct {
		response       error
		accepted       string
		code, proposed int
	}{
		"running":                {nil, "unchecked", 1, 0},
		"starting":               {starting, "unchecked", 1, 0},
		"unresponsive":           {errors.New("no response"), "0", 1, 0},
		"unresponsive, accepted": {errors.New("no response"), "unchecked", 0, 1},
	} {
		v := healthtest.LostShard()
		v.Meta.Stream(1).Shards[0].LastInSync = []uint64{2, 3}
		fakes := serveView(t, v)
		fakes["node-3"].unread = c.response
		code, out, stderr := runCLI(t, "", "cluster", "remove", "node-3", "--yes", "--accept-loss", c.accepted, "--broker", fakes["node-1"].address)
		if strings.Contains(out, "delete") {
			t.Errorf("%s: %s", name, out)
		}
		if proposed := len(fakes["node-1"].proposed); code != c.code || proposed != c.proposed || strings.Contains(stderr, "only copy") != (code == 1) {
			t.Errorf("%s: exit status %d, %d commands proposed:\n%s", name, code, proposed, stderr)
		}
	}
}

// A fenced broker may be a survivor that has not joined the recovered cluster yet.
func TestStatusDeclaresNoBrokerGoneDuringARecovery(t *testing.T) {
	v := healthtest.LostShard()
	v.Meta.Stream(1).Shards[0].LastInSync = []uint64{2, 3}
	v.Meta.Broker("node-3").State = pb.BrokerState_BROKER_STATE_FENCED
	healthtest.Silence(v, 3)
	_, out, _ := runCLI(t, "", "cluster", "status", "--json", "--broker", serveView(t, v)["node-1"].address)
	if !strings.Contains(out, "finish the recovery: shardstream cluster recover") || regexp.MustCompile(`--gone|cluster (drain|remove)`).MatchString(out) {
		t.Error(out)
	}
}

func TestDeclinedRecoveryFromQuorumLossIsUnfinished(t *testing.T) {
	v := healthtest.LostShard()
	v.Meta.Stream(1).Shards[0].LastInSync = []uint64{2, 3}
	code, _, stderr := runCLI(t, "", "cluster", "recover", "--broker", serveView(t, v)["node-1"].address)
	if code != 1 || !strings.Contains(stderr, "unfinished") || strings.Contains(stderr, "nothing was changed") {
		t.Errorf("exit status %d: %s", code, stderr)
	}
}

func TestClusterRecover(t *testing.T) {
	v := healthtest.LostShard()
	at := serveView(t, v)["node-1"]
	code, out, errs := runCLI(t, "10\n", "cluster", "recover", "--broker", at.address)
	if code != exitFailure || !strings.Contains(out, "up to 10 of those that can be counted") ||
		!strings.Contains(errs, "10 records, and any that only lost disks had,") ||
		!strings.Contains(errs, "add --accept-loss 10") || len(at.proposed) != 0 {
		t.Errorf("status %d, %d commands:\n%s%s", code, len(at.proposed), out, errs)
	}
	code, out, errs = runCLI(t, "", "cluster", "recover", "--broker", at.address, "--accept-loss", "10", "--by", "op")
	if code != exitOK || errs != "" || len(at.proposed) != 1 ||
		!strings.Contains(out, "orders/shardId-000000000000 continues with the copy of broker node-3, from offset 80") {
		t.Errorf("status %d, %d commands:\n%s%s", code, len(at.proposed), out, errs)
	}
	code, out, _ = runCLI(t, "", "cluster", "recover", "--broker", at.address, "--json")
	var report struct{ AcceptLoss int }
	if err := json.Unmarshal([]byte(out), &report); err != nil || code != exitOK || report.AcceptLoss != 10 || len(at.proposed) != 1 {
		t.Errorf("status %d, %v: %s", code, err, out)
	}
	expectError(t, "cluster recover --broker "+at.address+" --yes", exitFailure, "--accept-loss 10")
}

func TestRecoverCountsAMissingShareOfARestore(t *testing.T) {
	at := serveView(t, healthtest.MissingShare())["node-1"]
	code, out, errs := runCLI(t, "", "cluster", "recover", "--broker", at.address, "--accept-loss", "0")
	if code != exitFailure || len(at.proposed) != 0 || !strings.Contains(errs, "gives up 50 records permanently") ||
		!strings.Contains(out, "at most 50 records") || !strings.Contains(out, "--cluster-id cluster-1") {
		t.Errorf("status %d, %d commands:\n%s%s", code, len(at.proposed), out, errs)
	}
}

func TestRecoverFailsIfNoShardHasACopy(t *testing.T) {
	v := healthtest.MissingShare()
	v.Nodes["node-1"].Status.Replicas = nil
	code, out, errs := runCLI(t, "", "cluster", "recover", "--broker", serveView(t, v)["node-1"].address, "--accept-loss", "0")
	if code != exitFailure || !strings.Contains(errs, "1 offline shard can't be recovered") || !strings.Contains(out, "knows of 50 records") {
		t.Errorf("status %d:\n%s%s", code, out, errs)
	}
}

func TestRecoverWithoutLossesNamesAnUnfinishedScan(t *testing.T) {
	fakes := serveView(t, healthtest.ThreeNodes(1))
	fakes["node-2"].reading = true
	code, out, errs := runCLI(t, "", "cluster", "recover", "--broker", fakes["node-1"].address)
	if code != 0 || !strings.Contains(errs, "Not all files are read yet by broker node-2") {
		t.Errorf("status %d:\n%s%s", code, out, errs)
	}
}
