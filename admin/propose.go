package admin

import (
	"context"
	"fmt"
	"time"

	"shardstream/internal/dns"
	"shardstream/internal/mtls"
	pb "shardstream/proto/shardstream/v1"
)

// actTimeout bounds one command to the cluster. It leaves time to elect a new raft leader.
const actTimeout = 15 * time.Second

// NotYet is the refusal of a command that may succeed later.
type NotYet struct{ error }

// NotFound is the refusal of a command that names something that the cluster does not have.
type NotFound struct{ error }

// Propose sends cmd through the first broker that answers, and returns its result. A refusal is an error.
// Commands are idempotent, so Propose can safely try the next broker after a failure.
func Propose(ctx context.Context, id *mtls.Identity, addresses []string, cmd *pb.Command, acceptLoss ...string) (*pb.CommandResult, error) {
	var errs []error
	for _, address := range addresses {
		result, err := proposeAt(ctx, id, address, &pb.ProposeRequest{Command: cmd, AcceptLoss: acceptLoss})
		switch {
		case err == nil && result.GetError() == pb.ErrorKind_ERROR_KIND_UNAVAILABLE:
			return nil, NotYet{fmt.Errorf("%s; nothing was changed yet", result.GetDetail())}
		case err == nil && result.GetError() == pb.ErrorKind_ERROR_KIND_NOT_FOUND:
			return nil, NotFound{fmt.Errorf("%s; nothing was changed", result.GetDetail())}
		case err == nil && result.GetError() != pb.ErrorKind_ERROR_KIND_NONE:
			return nil, fmt.Errorf("%s; nothing was changed", result.GetDetail())
		case err == nil:
			return result, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		}
		errs = append(errs, BrokerError(address, err))
	}
	return nil, OneLine(errs...)
}

func proposeAt(ctx context.Context, id *mtls.Identity, address string, request *pb.ProposeRequest) (*pb.CommandResult, error) {
	dns.System.Await(ctx, address)
	conn, err := Dial(id, address, actTimeout)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, actTimeout)
	defer cancel()
	answer, err := pb.NewClusterClient(conn).Propose(ctx, request)
	return answer.GetResult(), err
}
