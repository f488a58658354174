package proctest

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"strings"
)

// Command runs a command of the program, and returns its output and exit status. stdin may be nil.
func Command(program string, stdin io.Reader, args ...string) (stdout, stderr string, status int) {
	dependOnSources()
	ctx, cancel := context.WithTimeout(context.Background(), 2*MaxWait)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var out, errs bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, &out, &errs
	_ = cmd.Run() // the exit status has the result
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// ClientEnv returns the environment for client programs: none of the user's AWS settings, an access
// key, and the variables in more.
func ClientEnv(accessKey, secretKey string, more ...string) []string {
	var env []string
	for _, v := range os.Environ() {
		if !strings.HasPrefix(v, "AWS_") && !strings.HasPrefix(v, "SHARDSTREAM_") {
			env = append(env, v)
		}
	}
	return append(append(env,
		"AWS_ACCESS_KEY_ID="+accessKey, "AWS_SECRET_ACCESS_KEY="+secretKey, "AWS_DEFAULT_REGION=us-east-1", "AWS_PAGER=",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull), more...)
}
