package realclients

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"shardstream/test/harness/idp"
	"shardstream/test/harness/proctest"
)

const (
	roleARN       = "arn:aws:iam::000000000000:role/app"
	sessionPrefix = "arn:aws:sts::000000000000:assumed-role/app/"

	// roleKey may assume the role, and has no rights of its own.
	roleKey = "AKIDASSUMER"

	byToken = "sts:AssumeRoleWithWebIdentity"
	byKey   = "sts:AssumeRole"
)

// role holds the files of a server that offers roleARN to a token's subject and to roleKey.
type role struct {
	flags        []string // for startServer
	token, audit string   // paths
}

// newRole starts an issuer and writes the files. members are further members of the role, in YAML.
func newRole(t *testing.T, members ...string) *role {
	t.Helper()
	const text = `keys:
  - {access-key: %s, secret-key: %s}
  - {access-key: %s, secret-key: %[2]s, actions: []}
issuers:
  - {url: %[4]q, audience: %[5]s}
identities:
  - {role: app, issuer: %[4]q, subjects: ["system:serviceaccount:shop:*"], keys: [%[3]s], %[6]s}
`
	issuer := idp.Start(t)
	keys := writeFile(t, fmt.Sprintf(text, accessKey, secretKey, roleKey, issuer.URL, idp.Audience, strings.Join(members, ", ")))
	audit := filepath.Join(t.TempDir(), "audit.log")
	return &role{
		flags: []string{"--credentials", keys, "--audit-log", audit},
		token: writeFile(t, issuer.Token("system:serviceaccount:shop:app")), audit: audit,
	}
}

// writeFile writes a temporary file, and returns its path.
func writeFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// keylessEnv returns an environment with the server's address, a region and no access key.
func keylessEnv(s *server, more ...string) []string {
	env := slices.DeleteFunc(clientEnv(), func(v string) bool {
		return strings.HasPrefix(v, "AWS_ACCESS_KEY") || strings.HasPrefix(v, "AWS_SECRET")
	})
	return append(append(env, "AWS_ENDPOINT_URL="+s.endpoint, "ENDPOINT="+s.endpoint), more...)
}

// podEnv returns the environment of a pod with a projected token.
func (ro *role) podEnv(s *server, more ...string) []string {
	return keylessEnv(s, append(more, "AWS_WEB_IDENTITY_TOKEN_FILE="+ro.token, "AWS_ROLE_ARN="+roleARN)...)
}

type auditLine struct {
	Time                                 time.Time
	Event, Key, User, Operation, Outcome string
	Proven                               bool
}

// lines returns the audit lines so far, except those of the test's own key.
func (ro *role) lines(t *testing.T) (lines []auditLine) {
	t.Helper()
	text, err := os.ReadFile(ro.audit)
	must(t, err)
	for line := range strings.Lines(string(text)) {
		if !strings.HasSuffix(line, "\n") { // the server is writing it
			break
		}
		var l auditLine
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		if l.Key != accessKey {
			lines = append(lines, l)
		}
	}
	return lines
}

// checkSession waits until the audit log shows that a client got credentials by the operation assume,
// and called each of the operations as a session of the role. No other caller may appear in the log.
func (ro *role) checkSession(t *testing.T, assume string, operations ...string) {
	t.Helper()
	proctest.Eventually(t, func() error {
		calls, sessions := map[string]int{}, map[string]bool{}
		for _, l := range ro.lines(t) {
			switch name, isSession := strings.CutPrefix(l.User, sessionPrefix); {
			case l.Event == "dropped", l.Event == "key-used":
			case l.Operation == assume && l.Outcome == "ok":
				calls[assume]++
			case isSession && l.Proven:
				calls[l.Operation]++
				sessions[name] = true
			default:
				t.Fatalf("a call that is not of the role's session: %+v", l)
			}
		}
		for _, operation := range append(operations, assume) {
			if calls[operation] == 0 {
				return fmt.Errorf("the audit log has no %s, only %v", operation, calls)
			}
		}
		names := slices.Sorted(maps.Keys(sessions))
		t.Logf("%d session names such as %s; audit lines: %v", len(names), names[0], calls)
		return nil
	})
}

// checkNoRefusals checks that the server's metrics count no failed call, except the expected ones,
// which have the form "OPERATION CODE".
func (s *server) checkNoRefusals(t *testing.T, expected ...string) {
	t.Helper()
	series := regexp.MustCompile(`shardstream_gateway_requests_total\{code="(.*)",operation="(.*)"\} ([1-9].*)`)
	counts := map[string]string{}
	for _, m := range series.FindAllStringSubmatch(s.metrics(t), -1) {
		code, operation, count := m[1], m[2], m[3]
		counts[operation+" "+code] = count
		if code != "ok" && !slices.Contains(expected, operation+" "+code) {
			t.Errorf("%s calls of %s got %s", count, operation, code)
		}
	}
	if counts[byToken+" ok"] == "" {
		t.Errorf("the metrics count no %s", byToken)
	}
	t.Logf("calls: %v", counts)
}
