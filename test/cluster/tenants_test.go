package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"
)

const twoKeysSecret = "k7Qw2ZrT9vLx4MnB8cYd1HsF6gJp3UeA5oRi0WtX"

// twoKeys returns a gateway's flags for the unrestricted access keys AKIDFIRST and AKIDSECOND.
func twoKeys(t *testing.T) []string {
	file, text := filepath.Join(t.TempDir(), "keys.yaml"), "keys:\n"
	for _, key := range []string{"AKIDFIRST", "AKIDSECOND"} {
		text += "  - {access-key: " + key + ", secret-key: " + twoKeysSecret + key + "}\n"
	}
	must(t, os.WriteFile(file, []byte(text), 0o600))
	return []string{"--auth", "sigv4", "--credentials", file}
}

func signedBy(key string) func(*kinesis.Options) {
	return func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(key, twoKeysSecret+key, "")
	}
}
