package broker

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"shardstream/admin/support"
	"shardstream/broker/api/access"
	"shardstream/broker/membership/link"
	"shardstream/internal/mtls"
	"shardstream/internal/tcp"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/test/harness/certs"
)

// openWithTLS opens a cluster of one broker that listens on all three ports.
func openWithTLS(t *testing.T, a *certs.Authority, change ...func(*Config)) *Broker {
	grpcPort, grpcErr := net.Listen("tcp", "127.0.0.1:0")
	raftPort, raftErr := net.Listen("tcp", "127.0.0.1:0")
	must(t, errors.Join(grpcErr, raftErr))
	b := open(t, t.TempDir(), append(change, func(c *Config) {
		c.Lone, c.BootstrapExpect, c.TLS = false, 1, a.Identity(mtls.Broker, mtls.Require)
		c.GRPCListener, c.RaftListener, c.GossipBind = grpcPort, raftPort, "127.0.0.1:0"
	})...)
	t.Cleanup(func() { closeBroker(t, b) })
	return b
}

// TestUnknownPeersAreRefused_I23 connects to each port with each kind of wrong certificate. The
// broker must refuse the connection and send no data.
func TestUnknownPeersAreRefused_I23(t *testing.T) {
	a := certs.New(t)
	b := openWithTLS(t, a)
	pair := func(dir string) []tls.Certificate {
		p, err := tls.LoadX509KeyPair(filepath.Join(dir, mtls.CertFile), filepath.Join(dir, mtls.KeyFile))
		must(t, err)
		return []tls.Certificate{p}
	}
	foreign, keyless := pair(certs.New(t).Folder("x", mtls.Broker, time.Hour)), pair(a.Folder("x", mtls.Broker, time.Hour))
	keyless[0].PrivateKey = foreign[0].PrivateKey
	self := b.group.Self()
	all := []string{self.GRPC, self.Raft, self.Gossip}
	for name, attack := range map[string]struct {
		certs []tls.Certificate
		ports []string
	}{
		"no TLS":                      {nil, all},
		"no certificate":              {nil, all},
		"foreign certificate":         {foreign, all},
		"certificate without its key": {keyless, all},
		"expired certificate":         {pair(a.Folder("old", mtls.Broker, -time.Hour)), all},
		"certificate without a role":  {pair(a.Folder("web", "web", time.Hour)), all},
		"gateway votes or gossips":    {pair(a.Folder("g", mtls.Gateway, time.Hour)), all[1:]},
		"operator votes or gossips":   {pair(a.Folder("o", mtls.Operator, time.Hour)), all[1:]},
	} {
		for _, port := range attack.ports {
			before := b.cfg.TLS.Refused()
			socket, err := net.Dial("tcp", port)
			must(t, err)
			conn := socket
			if name != "no TLS" {
				conn = tls.Client(socket, &tls.Config{Certificates: attack.certs, InsecureSkipVerify: true})
			}
			_, _ = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
			answer, _ := io.ReadAll(conn)
			_, _ = io.ReadAll(socket) // the broker counts the refusal before it closes the socket
			socket.Close()
			if refused := b.cfg.TLS.Refused() - before; len(answer) > 0 || refused != 1 {
				t.Errorf("%s at %s: %d refusals, answer %q", name, port, refused, answer)
			}
		}
	}
}

// TestRoles_I23 calls every gRPC method, and proposes the commands of operators, with each role.
func TestRoles_I23(t *testing.T) {
	a := certs.New(t)
	b := openWithTLS(t, a)
	for role, allowed := range map[mtls.Role]string{
		mtls.Gateway:  `(Data|Appends|Salvage|Relay)/|Probes/Echo|Cluster/(Propose|WatchMetadata|ReadIndex|NodeStatus)|Recovery/Inspect`,
		mtls.Backup:   `Data/(Read|Locate)$|Salvage/|Cluster/(WatchMetadata|ReadIndex)`,
		mtls.Operator: `Data/(Backlog|Progress|CheckArchive|Lease)|Cluster/(WatchMetadata|ReadIndex|NodeStatus|ListDamage|AcceptDamage)|Recovery/|Support/|^command`,
		mtls.Broker:   `(Data|Appends|Salvage|Replication|Controller|Health|Relay|Probes)/|Cluster/(Propose|WatchMetadata|ReadIndex|NodeStatus|ListDamage)|Recovery/Inspect`,
	} {
		conn, err := link.NewConns(a.Identity(role, mtls.Require).Dialer(tcp.Dial)).Open(string(b.identity.NodeID), b.group.Self().GRPC)
		must(t, err)
		defer conn.Close()
		check := func(name, method string, request any) {
			call, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ServerStreams: true}, method, grpc.WaitForReady(true))
			must(t, err)
			_ = call.SendMsg(request)
			err = call.RecvMsg(&emptypb.Empty{})
			if (status.Code(err) == codes.PermissionDenied) == regexp.MustCompile(allowed+"|NoteBackup").MatchString(name) {
				t.Errorf("%s calls %s: %v", role, name, err)
			}
		}
		for service, info := range b.grpc.GetServiceInfo() {
			for _, m := range info.Methods {
				method := "/" + service + "/" + m.Name
				check(method, method, &emptypb.Empty{})
			}
		}
		check("NoteBackup", pb.Cluster_Propose_FullMethodName, &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_NoteBackup{NoteBackup: &pb.NoteBackup{}}}})
		check("Cluster/Propose DeleteStream", pb.Cluster_Propose_FullMethodName, &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_DeleteStream{DeleteStream: &pb.DeleteStream{}}}})
		compress := &pb.Command{Op: &pb.Command_SetCompression{SetCompression: &pb.SetCompression{}}}
		check("command Cluster/Propose SetCompression", pb.Cluster_Propose_FullMethodName, &pb.ProposeRequest{Command: compress})
		check("Data/DeleteTable", pb.Data_Lease_FullMethodName, &pb.LeaseRequest{Call: &pb.LeaseRequest_DeleteTable{}})
		for _, c := range []*pb.Command{
			{Op: &pb.Command_DrainBroker{}},
			{Op: &pb.Command_UndrainBroker{}},
			{Op: &pb.Command_EnterMaintenance{}},
			{Op: &pb.Command_LeaveMaintenance{}},
			{Op: &pb.Command_RemoveBroker{}},
			{Op: &pb.Command_Rebalance{}},
			{Op: &pb.Command_RecoverShard{}},
			{Op: &pb.Command_GiveUpChunks{}},
			{Op: &pb.Command_ReleaseCopy{}},
			{Op: &pb.Command_FinishUpgrade{}},
			{Op: &pb.Command_ProtectStream{}},
			{Op: &pb.Command_UndeleteStream{}},
			{Op: &pb.Command_PurgeStream{}},
		} {
			check("command "+metadata.CommandName(c), pb.Cluster_Propose_FullMethodName, &pb.ProposeRequest{Command: c})
		}
	}
}

func TestDataDirectoryIsPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	startAndCheck := func(top os.FileMode) {
		t.Helper()
		closeBroker(t, open(t, dir))
		for name, want := range map[string]os.FileMode{"": top, "raft": 0o700, "journal": 0o700} {
			info, err := os.Stat(filepath.Join(dir, name))
			must(t, err)
			if info.Mode().Perm() != want {
				t.Errorf("%s has mode %v, want %v", info.Name(), info.Mode(), want)
			}
			must(t, os.Chmod(filepath.Join(dir, name), 0o755)) // as older releases left it
		}
	}
	startAndCheck(0o700)
	startAndCheck(0o700)
	must(t, os.WriteFile(filepath.Join(dir, "someone else's"), nil, 0o644))
	startAndCheck(0o755)
}

// The journal can be a mount point of another owner, whose mode the broker can't change.
func TestJournalFilesArePrivate(t *testing.T) {
	dir := t.TempDir()
	closeBroker(t, open(t, dir))
	names, err := filepath.Glob(filepath.Join(dir, "journal", "*.log"))
	if len(names) == 0 {
		t.Fatalf("the journal has no file: %v", err)
	}
	for _, name := range names {
		info, err := os.Stat(name)
		must(t, err)
		if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
	}
}

// TestHostileGateway sends requests that no gateway builds. The broker must refuse them and keep
// running.
func TestHostileGateway(t *testing.T) {
	b := open(t, t.TempDir())
	defer closeBroker(t, b)
	unknown := &pb.CreateStream{Name: "s", ShardCount: 1}
	unknown.ProtoReflect().SetUnknown([]byte{0xf8, 0x7f, 1})
	for name, c := range map[string]*pb.CreateStream{
		"a huge tag":       {Name: "t", ShardCount: 1, Tags: map[string]string{"k": strings.Repeat("v", 17<<20)}},
		"2^31 shards":      {Name: "u", ShardCount: 1 << 31},
		"an unknown field": unknown,
	} {
		r, err := b.Cluster().Propose(t.Context(), &pb.ProposeRequest{Command: &pb.Command{Op: &pb.Command_CreateStream{CreateStream: c}}})
		if err == nil && r.Result.Error == 0 || len(b.failed) > 0 {
			t.Errorf("a stream with %s is accepted, or stops the broker: %v", name, err)
		}
	}
}

// TestSupportNeedsACertificateOrLoopback covers brokers that admit callers without a certificate.
func TestSupportNeedsACertificateOrLoopback(t *testing.T) {
	s := supportService{source: &support.Source{Log: new(support.Recent)}}
	for _, c := range []struct {
		from, certificate string
		part              support.Part
		allowed           bool
	}{
		{"192.0.2.1", "", support.Log, false},
		{"192.0.2.1", "", support.Settings, false},
		{"192.0.2.1", "", support.Version, true},
		{"192.0.2.1", "operator alice", support.Log, true},
		{"127.0.0.1", "", support.Log, true},
	} {
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.ParseIP(c.from)}, AuthInfo: access.Caller{Name: c.certificate}})
		if _, err := s.Collect(ctx, &pb.CollectRequest{Part: string(c.part)}); (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
