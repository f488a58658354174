package realclients

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"shardstream/test/harness/proctest"
)

// TestLambdaEmulator runs a handler behind the emulator of Lambda's container images, which crashes if two calls
// overlap. The handler prints "handled DATA". It fails at its first start, at the first "error", "timeout" and
// "crash", and at each "always-error" and "always-crash".
func TestLambdaEmulator(t *testing.T) {
	for name, protocol := range map[string]string{"function": "", "charge": "rie+"} {
		t.Run(name, func(t *testing.T) {
			flag := name + "=" + protocol
			r := trial(t, "aws-lambda-rie", "Invoke, with --function "+flag+"URL", "8 shards; retries after an error, a timeout and a crash")
			r.needs(t, "lambda")
			r.needs(t, "lambda-emulator")
			r.version = versionIn("test/clients/lambda/install-emulator.sh", "version=")(t)
			installed, at, faults := proctest.Repository(".cache", "clients"), proctest.Addresses(t, 2), t.TempDir()
			env := clientEnv("FAULTS="+faults, "AWS_LAMBDA_FUNCTION_TIMEOUT=3", "PYTHONPATH="+proctest.Repository("test", "clients", "lambda"))
			h := &handler{server: startServer(t, "--function", flag+"http://"+at[0], "--stream", "orders:8,failed")}
			h.process = launch(t, "emulator", env, h.keep, installed+"/lambda-emulator/aws-lambda-rie",
				"--runtime-interface-emulator-address", at[0], "--runtime-api-address", at[1],
				installed+"/lambda/bin/python", "-B", "-m", "awslambdaric", "flaky.handler")

			want := []string{"error", "timeout", "crash"}
			for i := range 60 {
				want = append(want, fmt.Sprint(i))
			}
			for _, data := range want {
				h.put(t, data, data)
			}
			hopeless := []string{h.put(t, "a", "always-error"), h.put(t, "b", "always-crash")}
			h.command(t, "mapping create "+name+" orders --from trim-horizon --batch-size 1 --retries 3 --on-failure failed")
			proctest.Eventually(t, func() error {
				must(t, h.process.Err())
				got := h.printed("handled ")
				if missing := slices.DeleteFunc(slices.Clone(want), func(d string) bool { return slices.Contains(got, d) }); len(missing) > 0 {
					return fmt.Errorf("the handler has not handled %q", missing)
				}
				return nil
			})
			r.put, r.processed = len(want), len(want)
			failures := h.command(t, "tail failed --from trim-horizon --count 2")
			for _, sequence := range hopeless {
				if !strings.Contains(failures, sequence) || strings.Count(failures, `"approximateInvokeCount":4`) != 2 {
					t.Errorf("want a failure record for %s after 4 calls, got %s", sequence, failures)
				}
			}
			if happened, err := os.ReadDir(faults); len(happened) != 4 {
				t.Errorf("want four faults, got %v, %v", happened, err)
			}
			h.process.Stop(t, syscall.SIGTERM) // the handler has its own process group
		})
	}
}
