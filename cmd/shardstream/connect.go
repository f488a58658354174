package main

import (
	"context"
	"fmt"
	"net/url"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/admin/health"
	"shardstream/cmd/internal/sdk"
	"shardstream/internal/mtls"
	pb "shardstream/proto/shardstream/v1"
)

type endpointFlags struct {
	Endpoint string `default:"http://127.0.0.1:4567" env:"SHARDSTREAM_ENDPOINT,AWS_ENDPOINT_URL_KINESIS,AWS_ENDPOINT_URL" placeholder:"URL" help:"Kinesis endpoint, or 'aws' for AWS's endpoint in the region (${default})."`
	Region   string `default:"us-east-1" env:"SHARDSTREAM_REGION,AWS_REGION,AWS_DEFAULT_REGION" help:"AWS region to sign requests for (${default})."`
}

func (f endpointFlags) client(ctx context.Context) (*kinesis.Client, error) {
	if f.Endpoint == "aws" {
		return sdk.NewClient(ctx, "", f.Region)
	}
	u, err := url.Parse(f.Endpoint)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Host == "" {
		return nil, usagef("--endpoint %s: want http://HOST:PORT or https://HOST:PORT, or aws", f.Endpoint)
	}
	return sdk.NewClient(ctx, f.Endpoint, f.Region)
}

// brokerFlags name the brokers through which a command finds the cluster.
type brokerFlags struct {
	Broker []string `default:"127.0.0.1:7070" placeholder:"HOST:PORT" help:"gRPC addresses of brokers, repeatable or comma-separated. One that answers is enough (${default})."`
	Certs  string   `placeholder:"DIR" help:"Your folder from 'shardstream certs issue operator', if the cluster uses TLS."`
}

// identity reads the directory of --certs. It returns nil without that flag.
func (f *brokerFlags) identity() (*mtls.Identity, error) {
	if f.Certs == "" {
		return nil, nil
	}
	id, err := mtls.Open(mtls.Config{Dir: f.Certs, Roles: []mtls.Role{mtls.Operator, mtls.Broker}})
	if err != nil {
		return nil, fmt.Errorf("--certs %s: %w", f.Certs, err)
	}
	return id, nil
}

// look reads the metadata from the first broker that answers.
func (f *brokerFlags) look(ctx context.Context) (*health.View, error) {
	if len(f.Broker) == 0 {
		return nil, usagef("--broker: no broker is named")
	}
	id, err := f.identity()
	if err != nil {
		return nil, err
	}
	v, err := health.Look(ctx, id, f.Broker)
	if err != nil { // brokers that start without a majority serve no metadata
		if lost := health.FindLostMajority(ctx, id, f.Broker); lost != nil {
			err = fmt.Errorf("%s. To do: %s", lost.Finding().What, lost.Finding().Do)
		}
	}
	return v, err
}

// lookAround reads the metadata and asks every node for its status, which includes the node's
// replicas if replicas is true.
func (f *brokerFlags) lookAround(ctx context.Context, replicas bool) (*health.View, error) {
	v, err := f.look(ctx)
	if err == nil {
		v.AskNodes(ctx, &pb.NodeStatusRequest{Replicas: replicas})
		if v.Raft().Leader == "" {
			v.Lost = health.FindLostMajority(ctx, v.TLS, f.Broker)
		}
	}
	return v, err
}
