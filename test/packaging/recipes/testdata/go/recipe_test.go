package recipe

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

// recipe: Go

func TestPut(t *testing.T) {
	client, name := startKinesis(t), new("orders")
	if _, err := client.CreateStream(t.Context(), &kinesis.CreateStreamInput{StreamName: name, ShardCount: new(int32(1))}); err != nil {
		t.Fatal(err)
	}
	if _, err := client.PutRecord(t.Context(), &kinesis.PutRecordInput{StreamName: name, PartitionKey: name, Data: []byte("hello")}); err != nil {
		t.Fatal(err)
	}
}
