// Package access decides which gRPC calls the role of a certificate may make (I23), and which stored texts it may see (I31).
package access

import (
	"context"
	"crypto/subtle"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"path"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"shardstream/broker/control/controller"
	"shardstream/internal/mtls"
	"shardstream/internal/operatortoken"
	"shardstream/internal/ownstore/checkpoints"
	"shardstream/internal/tcp"
	pb "shardstream/proto/shardstream/v1"
)

var (
	brokers   = []mtls.Role{mtls.Broker}
	gateways  = []mtls.Role{mtls.Gateway, mtls.Broker} // a broker's process can contain a gateway
	operators = []mtls.Role{mtls.Operator}
	observers = []mtls.Role{mtls.Operator, mtls.Broker}
	readers   = []mtls.Role{mtls.Gateway, mtls.Broker, mtls.Backup}
	members   = []mtls.Role{mtls.Broker, mtls.Gateway, mtls.Operator}
)

// callers lists the roles that may call a gRPC method, or all methods of a service. Authorize
// refuses methods that this table lacks (I23).
var callers = map[string][]mtls.Role{
	"/" + pb.Replication_ServiceDesc.ServiceName:  brokers,
	"/" + pb.Controller_ServiceDesc.ServiceName:   brokers,
	"/" + healthpb.Health_ServiceDesc.ServiceName: brokers,
	"/" + pb.Data_ServiceDesc.ServiceName:         gateways,
	"/" + pb.Appends_ServiceDesc.ServiceName:      gateways,
	"/" + pb.Support_ServiceDesc.ServiceName:      operators,
	"/" + pb.Probes_ServiceDesc.ServiceName:       brokers,
	"/" + pb.Relay_ServiceDesc.ServiceName:        gateways,
	pb.Probes_Echo_FullMethodName:                 gateways,
	pb.Data_Read_FullMethodName:                   readers,
	pb.Data_Locate_FullMethodName:                 readers,
	pb.Data_Backlog_FullMethodName:                members,
	pb.Data_Progress_FullMethodName:               members,
	pb.Data_CheckArchive_FullMethodName:           members,
	pb.Data_Lease_FullMethodName:                  members,  // but see Authorize
	pb.Cluster_Propose_FullMethodName:             gateways, // but see Authorize
	pb.Cluster_WatchMetadata_FullMethodName:       mtls.Roles,
	pb.Cluster_ReadIndex_FullMethodName:           mtls.Roles,
	pb.Cluster_NodeStatus_FullMethodName:          members,
	pb.Cluster_ListDamage_FullMethodName:          observers,
	pb.Cluster_AcceptDamage_FullMethodName:        operators,
	pb.Salvage_ReadCopy_FullMethodName:            readers,
	pb.ClusterRecovery_Inspect_FullMethodName:     members,
	pb.ClusterRecovery_Refound_FullMethodName:     operators,
}

// Guard checks the calls to one broker.
type Guard struct {
	TLS    *mtls.Identity // nil without certificates
	Token  string         // that each call must have; see package operatortoken; "" for none
	Logger *slog.Logger
	// IsRestoring reports whether the restore of a stream has begun and not ended. Only such a stream takes an operator's records.
	IsRestoring func(streamID uint64) bool
}

// Authorize refuses a call that the role of the caller's certificate does not allow. It logs each refusal and each change by an
// operator. request is nil for a streaming call. Unless TLS is required, a caller without a certificate may make any call.
//
// The table callers has the roles of each method, with these exceptions that depend on the request:
//   - Only operators may propose the commands of controller.ForOperators. Any role may note a backup, and both gateways and
//     operators may propose the commands of isForOwners.
//   - An operator may append records, but only to streams that are being restored.
//   - Only gateways may create, change or delete lease tables.
//   - Only gateways may send a lease request that could reveal a checkpoint's content, which can quote records
//     (checkpoints.Probes).
func (g Guard) Authorize(ctx context.Context, method string, request any) error {
	if !g.hasToken(ctx) {
		return status.Error(codes.PermissionDenied, "this server has access keys, so its operator port serves only the user that runs it: "+
			"run the command as that user, with the same HOME and XDG_CACHE_HOME. The server needs a writable directory in one of them")
	}
	from, _ := peer.FromContext(ctx)
	who := from.AuthInfo.(Caller)
	if who.Name == "" && g.TLS.Mode() != mtls.Require {
		if r, _ := request.(*pb.ProposeRequest); r.GetCommand().GetTrimStream() != nil || r.GetCommand().GetSetMaxSize() != nil {
			g.Logger.Info("a caller without a certificate gives up records", "from", from.Addr.String(), "request", request)
		}
		return nil
	}
	// Brokers and gateways keep their connections after a renewal, so their expiry here can be old.
	if (who.role == mtls.Operator || who.role == mtls.Backup) && time.Now().After(who.expiry) {
		g.TLS.NoteRefusal("from", from.Addr.String(), "certificate", who.Name, "reason", "it has expired")
		return status.Errorf(codes.PermissionDenied, "the certificate of %s has expired: renew it ('shardstream certs renew')", who.Name)
	}
	roles, listed := callers[method]
	if !listed {
		roles = callers[path.Dir(method)]
	}
	if r, ok := request.(*pb.ProposeRequest); ok && controller.ForOperators(r.GetCommand()) {
		roles = operators
	} else if r.GetCommand().GetNoteBackup() != nil {
		roles = mtls.Roles
	} else if isForOwners(r.GetCommand()) && who.role == mtls.Operator {
		roles = operators // gateways may send it too, and have their own audit log
	}
	if r, ok := request.(*pb.AppendRequest); ok && who.role == mtls.Operator && g.onlyRestores(r) {
		return nil
	}
	lease, _ := request.(*pb.LeaseRequest)
	switch lease.GetCall().(type) {
	case *pb.LeaseRequest_CreateTable, *pb.LeaseRequest_UpdateTable, *pb.LeaseRequest_DeleteTable:
		roles = gateways
	}
	if checkpoints.Probes(lease) {
		roles = gateways
	}
	if !slices.Contains(roles, who.role) {
		g.TLS.NoteRefusal("from", from.Addr.String(), "certificate", who.Name, "reason", "its role may not call "+method)
		return status.Errorf(codes.PermissionDenied, "this call needs a certificate with the role %v, but the caller is %s", roles, who.Name)
	}
	if writes := lease.GetWrite().GetWrites(); who.role == mtls.Operator && len(writes) > 0 {
		tables := make(map[string]int)
		for _, w := range writes {
			tables[w.Table]++
		}
		g.Logger.Info("an operator writes leases", "from", from.Addr.String(), "certificate", who.Name, "items", tables)
	}
	if collect, ok := request.(*pb.CollectRequest); ok {
		g.Logger.Info("an operator collects a support bundle", "from", from.Addr.String(), "certificate", who.Name, "part", collect.Part)
	} else if slices.Equal(roles, operators) {
		g.Logger.Info("an operator sends a command", "from", from.Addr.String(), "certificate", who.Name, "request", forLog(request))
	}
	return nil
}

func (g Guard) onlyRestores(r *pb.AppendRequest) bool {
	isOther := func(b *pb.ShardBatch) bool { return !g.IsRestoring(b.GetShard().GetStreamId()) }
	return len(r.Batches) > 0 && !slices.ContainsFunc(r.Batches, isOther)
}

// forLog returns a request, or a summary if it has a whole stream with its policies and wrapped keys.
func forLog(request any) any {
	r, _ := request.(*pb.ProposeRequest)
	if s := r.GetCommand().GetBeginRestore().GetStream(); s != nil {
		return fmt.Sprintf("begin to restore stream %q from {%v}", s.Name, s.Restore)
	}
	if end := r.GetCommand().GetEndRestore(); end != nil {
		return fmt.Sprintf("end the restore of stream %d", end.StreamId)
	}
	return request
}

func (g Guard) hasToken(ctx context.Context) bool {
	if g.Token == "" {
		return true
	}
	sent := metadata.ValueFromIncomingContext(ctx, operatortoken.Header)
	return len(sent) == 1 && subtle.ConstantTimeCompare([]byte(sent[0]), []byte(g.Token)) == 1
}

// isForOwners reports whether both a stream's owner, through a gateway, and an operator may send a command.
func isForOwners(c *pb.Command) bool {
	return c.GetSetCompression() != nil || c.GetTrimStream() != nil || c.GetSetMaxSize() != nil || c.GetFenceStream() != nil
}

// Caller identifies the client of a gRPC connection. A client without TLS has no name and no role.
type Caller struct {
	Name   string // role and common name, such as "operator alice"
	role   mtls.Role
	expiry time.Time
	socket net.Conn
}

func (Caller) AuthType() string { return "mtls" }

// IsGateway reports whether the caller's process can contain a gateway.
func (c Caller) IsGateway() bool { return slices.Contains(gateways, c.role) }

// Credentials returns the transport credentials of the gRPC server. They make a Caller the AuthInfo of each connection.
func (g Guard) Credentials() credentials.TransportCredentials {
	return serverTLS{insecure.NewCredentials(), g.TLS}
}

// serverTLS makes gRPC's server run the handshake of package mtls.
type serverTLS struct {
	credentials.TransportCredentials
	id *mtls.Identity
}

func (s serverTLS) ServerHandshake(socket net.Conn) (_ net.Conn, _ credentials.AuthInfo, err error) {
	conn := s.id.Server(tcp.WithRawSyscalls(socket), mtls.Roles...)
	var cert *x509.Certificate
	if c, ok := conn.(*mtls.Conn); ok {
		cert, err = c.Peer()
	}
	if cert == nil {
		return conn, Caller{socket: socket}, err
	}
	role := mtls.RoleOf(cert)
	return conn, Caller{string(role) + " " + cert.Subject.CommonName, role, cert.NotAfter, socket}, nil
}
