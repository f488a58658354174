// Command harlow reads the stream STREAM from the server at ENDPOINT with harlow/kinesis-consumer,
// a library that uses the AWS SDK for Go v1. If DEFAULTS is set, it keeps the library's start position,
// and saves its checkpoints in the existing table APPLICATION.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go/aws"
	"github.com/aws/aws-sdk-go/aws/session"
	"github.com/aws/aws-sdk-go/service/dynamodb"
	"github.com/aws/aws-sdk-go/service/kinesis"
	consumer "github.com/harlow/kinesis-consumer"
	"github.com/harlow/kinesis-consumer/store/ddb"
	store "github.com/harlow/kinesis-consumer/store/memory"

	"shardstream-test-clients/events"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run() (failure error) {
	s, err := session.NewSession(&aws.Config{Endpoint: aws.String(os.Getenv("ENDPOINT")), Region: aws.String("us-east-1")})
	if err != nil {
		return err
	}
	options := []consumer.Option{consumer.WithShardIteratorType(kinesis.ShardIteratorTypeTrimHorizon), consumer.WithStore(store.New())}
	if os.Getenv("DEFAULTS") != "" {
		table, err := ddb.New("harlow", os.Getenv("APPLICATION"), ddb.WithDynamoClient(dynamodb.New(s)))
		if err != nil {
			return err
		}
		defer func() { failure = errors.Join(failure, table.Shutdown()) }()
		options = []consumer.Option{consumer.WithStore(table)}
	}
	c, err := consumer.New(os.Getenv("STREAM"), append(options,
		consumer.WithClient(kinesis.New(s)),
		consumer.WithShardClosedHandler(func(_, shard string) error { events.Ended(shard); return nil }),
	)...)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	go func() { // returns when standard input is closed
		events.AwaitEnd()
		cancel()
	}()
	return c.Scan(ctx, func(r *consumer.Record) error {
		events.Record(r.ShardID, *r.SequenceNumber, *r.PartitionKey, r.Data)
		return nil
	})
}
