package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestDevDeliversToDirectories also checks that a channel decrypts records.
func TestDevDeliversToDirectories(t *testing.T) {
	dir := t.TempDir()
	dev := startCommand(t, "dev", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--data-dir", dir, "--stream", "s",
		"--transition-delay", "0")
	endpoint := dev.printed(`endpoint: (\S+)`)
	for _, call := range [][2]string{
		{"StartStreamEncryption", `{"StreamName":"s","EncryptionType":"KMS","KeyId":"alias/aws/kinesis"}`},
		{"CreateChannel", `{"ChannelName":"c","ServiceExecutionRoleARN":"arn:aws:iam::000000000000:role/any",
			"StreamConfigurationList":[{"StreamARN":"arn:aws:kinesis:us-east-1:000000000000:stream/s",
				"RecordConfiguration":{"RecordFormatType":"JSON"}}],
			"LoggingConfiguration":{"CloudWatchLogs":{"Enabled":true}},
			"S3DestinationConfiguration":{"DataFreshnessInSeconds":1,"StorageConfiguration":{
				"BucketARN":"arn:aws:s3:::lake","ExpectedBucketOwner":"000000000000","CompressionType":"NONE","OutputKeyTemplate":"data/o"}}}`},
		{
			"PutRecords", `{"StreamName":"s","Records":[{"PartitionKey":"k","Data":"e30="},{"PartitionKey":"k","Data":"eA=="},
				{"PartitionKey":"k","Data":"W10="}]}`,
		},
	} {
		if code, body := callKinesis(t, endpoint, call[0], call[1]); code != 200 || call[0] == "PutRecords" && !strings.Contains(body, "KMS") {
			t.Fatalf("%s: %d %s", call[0], code, body)
		}
	}
	key := dev.printed(`has delivered a round.*dead_letters\W+1\b.*last_object\W+([\w/-]+)`)
	if got, err := os.ReadFile(filepath.Join(dir, "buckets", "lake", key)); string(got) != "{}\n[]\n" {
		t.Errorf("got %q, %v", got, err)
	}
}
