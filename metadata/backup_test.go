package metadata

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

func TestBackupNotes(t *testing.T) {
	w := newWorld(t, "a")
	note := func(n *pb.NoteBackup) *pb.Command { return &pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: n}} }
	ended := func(location, problem string) *pb.Command {
		return note(&pb.NoteBackup{Location: location, Step: &pb.NoteBackup_Outcome{Outcome: &pb.BackupOutcome{Problem: problem}}})
	}
	started := func(name string) *pb.Command {
		return note(&pb.NoteBackup{Location: "x", Step: &pb.NoteBackup_Start{Start: &pb.BackupStart{Series: "s", Name: name}}})
	}
	forget := note(&pb.NoteBackup{Location: "x", Step: &pb.NoteBackup_Forget{Forget: true}})
	for i, c := range []struct {
		command *pb.Command
		age     time.Duration
		problem string
	}{{started("2"), 0, ""}, {ended("x", "no"), time.Second, "no"}, {started("1"), 2 * time.Second, "no"}, {ended("x", ""), 0, ""}, {ended("x", "no"), time.Second, "no"}} {
		w.now += 1000
		w.must(c.command)
		n := BackupNote(w.s.Cluster(), "x")
		if age := BackupAge(n, w.s.now()); age.Round(time.Second) != c.age || n.Outcome.GetProblem() != c.problem || n.Series != "s" {
			t.Errorf("step %d: %v, %v old", i, n, age)
		}
	}
	w.refuses(stream.Invalid, ended("", ""))
	w.refuses(stream.Invalid, ended("x", strings.Repeat("x", MaxBackupNote)))
	w.must(forget)
	w.refuses(stream.NotFound, forget)
	for i := range maxBackupLocations + 1 {
		w.must(ended(fmt.Sprint(i), ""))
	}
	if c := w.s.Cluster(); len(c.Backups) != maxBackupLocations || BackupNote(c, "0") != nil || c.LatestBackup != "2" {
		t.Errorf("got %v", c.Backups)
	}
	if c := w.s.NewSuccessorState(SuccessorConfig{ClusterID: "next", Founder: "a"}).Cluster(); len(c.Backups) > 0 {
		t.Errorf("a successor has inherited %v", c.Backups)
	}
}

func TestBackupNoteKeepsItsLastFailure(t *testing.T) {
	for level, want := range map[uint32]string{FeatureBackupFailures - 1: "", FeatureBackupFailures: "no space"} {
		w := newWorld(t)
		broker := register("a", "disk-a")
		broker.GetRegisterBroker().Broker.FeatureLevel = level
		w.must(broker)
		for _, problem := range []string{"no space", ""} {
			w.now += 1000
			note := &pb.NoteBackup{Location: "x", Step: &pb.NoteBackup_Outcome{Outcome: &pb.BackupOutcome{Problem: problem}}}
			w.must(&pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: note}})
		}
		n := BackupNote(w.s.Cluster(), "x")
		if hasTime := n.FailedMs > 0 && n.FailedMs < n.CompletedMs; n.Failure != want || hasTime != (want != "") {
			t.Errorf("level %d: got %v", level, n)
		}
	}
}
