package main

import (
	"strings"
	"testing"
)

func TestAccountOfACluster(t *testing.T) {
	dev := []string{"dev", "--listen", "127.0.0.1:0", "--grpc-listen", "127.0.0.1:0", "--data-dir", t.TempDir(), "--stream", "s"}
	const arn = "arn:aws:kinesis:us-east-1:011122223333:stream/s"
	for _, flags := range [][]string{{"--account-id", "011122223333"}, nil} {
		node := startCommand(t, append(dev, flags...)...)
		code, body := callKinesis(t, node.printed(`endpoint: (\S+)`), "DescribeStreamSummary", `{"StreamARN":"`+arn+`"}`)
		if code != 200 || !strings.Contains(body, arn) {
			t.Errorf("with %v: %d %s", flags, code, body)
		}
		node.stop()
		<-node.ended
	}
	for account, want := range map[string]string{
		"111122223333":   "created with account 011122223333",
		"0111-2222-3333": "want 12 digits",
		"11122223333":    "want 12 digits",
	} {
		if status, _, stderr := runCLI(t, "", append(dev, "--account-id", account)...); status == exitOK || !strings.Contains(stderr, want) {
			t.Errorf("%s: status %d, %s", account, status, stderr)
		}
	}
}
