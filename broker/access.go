package broker

import (
	"context"
	"crypto/x509"
	"net"
	"path"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"shardstream/broker/controller"
	"shardstream/internal/mtls"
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

// callers lists the roles that may call a gRPC method, or all methods of a service. authorize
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
	pb.Data_Lease_FullMethodName:                  members,  // but see authorize
	pb.Cluster_Propose_FullMethodName:             gateways, // but see authorize
	pb.Cluster_WatchMetadata_FullMethodName:       mtls.Roles,
	pb.Cluster_ReadIndex_FullMethodName:           mtls.Roles,
	pb.Cluster_NodeStatus_FullMethodName:          members,
	pb.Cluster_ListDamage_FullMethodName:          observers,
	pb.Cluster_AcceptDamage_FullMethodName:        operators,
	pb.Salvage_ReadCopy_FullMethodName:            readers,
	pb.ClusterRecovery_Inspect_FullMethodName:     members,
	pb.ClusterRecovery_Refound_FullMethodName:     operators,
}

// authorize refuses a call that the role of the caller's certificate does not allow. It logs each
// refusal and each change by an operator. request is nil for a streaming call.
func (b *Broker) authorize(ctx context.Context, method string, request any) error {
	from, _ := peer.FromContext(ctx)
	who := from.AuthInfo.(caller)
	if who.name == "" && b.cfg.TLS.Mode() != mtls.Require {
		if r, _ := request.(*pb.ProposeRequest); r.GetCommand().GetTrimStream() != nil || r.GetCommand().GetSetMaxSize() != nil {
			b.logger.Info("a caller without a certificate gives up records", "from", from.Addr.String(), "request", request)
		}
		return nil
	}
	// Brokers and gateways keep their connections after a renewal, so their expiry here can be old.
	if (who.role == mtls.Operator || who.role == mtls.Backup) && time.Now().After(who.expiry) {
		b.cfg.TLS.NoteRefusal("from", from.Addr.String(), "certificate", who.name, "reason", "it has expired")
		return status.Errorf(codes.PermissionDenied, "the certificate of %s has expired: renew it ('shardstream certs renew')", who.name)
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
	lease, _ := request.(*pb.LeaseRequest)
	switch lease.GetCall().(type) {
	case *pb.LeaseRequest_CreateTable, *pb.LeaseRequest_UpdateTable, *pb.LeaseRequest_DeleteTable:
		roles = gateways
	}
	if checkpoints.Probes(lease) {
		roles = gateways
	}
	if !slices.Contains(roles, who.role) {
		b.cfg.TLS.NoteRefusal("from", from.Addr.String(), "certificate", who.name, "reason", "its role may not call "+method)
		return status.Errorf(codes.PermissionDenied, "this call needs a certificate with the role %v, but the caller is %s", roles, who.name)
	}
	if writes := lease.GetWrite().GetWrites(); who.role == mtls.Operator && len(writes) > 0 {
		tables := make(map[string]int)
		for _, w := range writes {
			tables[w.Table]++
		}
		b.logger.Info("an operator writes leases", "from", from.Addr.String(), "certificate", who.name, "items", tables)
	}
	if collect, ok := request.(*pb.CollectRequest); ok {
		b.logger.Info("an operator collects a support bundle", "from", from.Addr.String(), "certificate", who.name, "part", collect.Part)
	} else if slices.Equal(roles, operators) {
		b.logger.Info("an operator sends a command", "from", from.Addr.String(), "certificate", who.name, "request", request)
	}
	return nil
}

// isForOwners reports whether both a stream's owner, through a gateway, and an operator may send a command.
func isForOwners(c *pb.Command) bool {
	return c.GetSetCompression() != nil || c.GetTrimStream() != nil || c.GetSetMaxSize() != nil
}

// caller identifies the client of a gRPC connection. It is empty for a client without TLS.
type caller struct {
	name   string // role and common name, such as "operator alice"
	role   mtls.Role
	expiry time.Time
}

func (caller) AuthType() string { return "mtls" }

// serverTLS makes gRPC's server run the handshake of package mtls.
type serverTLS struct {
	credentials.TransportCredentials
	id *mtls.Identity
}

func (s serverTLS) ServerHandshake(socket net.Conn) (_ net.Conn, _ credentials.AuthInfo, err error) {
	conn := s.id.Server(tcp.Quiet(socket), mtls.Roles...)
	var cert *x509.Certificate
	if c, ok := conn.(*mtls.Conn); ok {
		cert, err = c.Peer()
	}
	if cert == nil {
		return conn, caller{}, err
	}
	role := mtls.RoleOf(cert)
	return conn, caller{string(role) + " " + cert.Subject.CommonName, role, cert.NotAfter}, nil
}
