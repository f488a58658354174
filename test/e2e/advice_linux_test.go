package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

// likeAdvice is text of a user that must never get connection flags.
const likeAdvice = "run shardstream queue list; now"

func TestPastedAdviceReachesItsCluster(t *testing.T) {
	if !inOwnNetwork(t) {
		return
	}
	strays := startDefaultCluster(t)
	function := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Amz-Function-Error", "Unhandled")
		fmt.Fprintf(w, `{"errorType":"Error","errorMessage":%q}`, likeAdvice)
	}))
	defer function.Close()
	for _, way := range []string{"flags", "profile"} {
		t.Run(way, func(t *testing.T) {
			n := start(t, "--ephemeral", "--stream", "orders:1,old:1", "--keep-deleted", "1h", "--transition-delay", "0s",
				"--function", "charge="+function.URL)
			u := adviceUser{t, n, " --endpoint " + n.endpoint, " --broker " + n.operator}
			if way == "profile" {
				useAWSFile(t, "AWS_CONFIG_FILE", stagingProfile(n))
				t.Setenv("AWS_ENDPOINT_URL", "http://127.0.0.1:4567")
				t.Setenv("SHARDSTREAM_BROKER", "127.0.0.1:7070")
				u.gateway, u.brokers = " --profile staging", " --profile staging"
			}
			u.manageStreams()
			u.keepText()
			u.repairConsumers()
			if count := strays.Swap(0); count > 0 {
				t.Errorf("the cluster at the default address got %d connections", count)
			}
		})
	}
}

// adviceUser names a cluster in the commands that it types, and pastes the commands that they suggest.
type adviceUser struct {
	t                *testing.T
	node             *node
	gateway, brokers string // flags
}

func (u adviceUser) run(line string, status int) string {
	u.t.Helper()
	return paste(u.t, "shardstream "+line, status, "")
}

// follow pastes a suggested command. One with a placeholder must fail as printed, and work with the address.
func (u adviceUser) follow(output, command, want string) string {
	u.t.Helper()
	line := regexp.MustCompile("shardstream " + command + " [^';)\n]*").FindString(output)
	if line == "" {
		u.t.Fatalf("no %q with arguments is suggested in:\n%s", command, output)
	}
	u.t.Log(line)
	filled := strings.NewReplacer("GATEWAY_URL", u.node.endpoint, "HOST:PORT", u.node.operator).Replace(line)
	if filled != line {
		if u.gateway == u.brokers {
			u.t.Errorf("the profile has both addresses, but the advice is %s", line)
		}
		paste(u.t, line, 2, "want ")
	}
	if command == "mapping skip" { // it would ask at a terminal
		filled += " --yes"
	}
	return paste(u.t, filled, 0, want)
}

func (u adviceUser) manageStreams() {
	u.follow(u.run("queue create jobs orders"+u.gateway, 1), "stream mode", "on.demand")
	u.follow(u.run("queue describe absent"+u.gateway, 1), "queue list", "no queues")
	u.follow(u.run("stream split old 7"+u.gateway, 1), "stream describe", "old")
	u.follow(paste(u.t, "SHARDSTREAM_ENDPOINT="+u.node.endpoint+" shardstream mapping describe absent", 1, ""), "mapping list", "no mappings")
	for _, flags := range []string{u.gateway, u.brokers} {
		u.follow(u.run("stream describe absent"+flags, 1), "stream list", "old")
		u.follow(u.run("consumers describe absent"+flags, 1), "consumers list", "")
		u.run("stream fence old"+flags, 0)
		u.follow(u.run("stream describe old"+flags, 0), "stream unfence", "old")
	}
	deleted := u.run("stream delete old --yes"+u.gateway, 0)
	if strings.Count(deleted, "stream undelete") != 1 {
		u.t.Errorf("want one suggestion in:\n%s", deleted)
	}
	u.follow(u.run("stream purge"+u.brokers, 2), "stream list", "old")
	u.follow(u.follow(deleted, "stream undelete", "old"), "stream protect", "old")
	u.follow(u.run("stream trim old --before 1s --yes"+u.gateway, 1), "stream unprotect", "old")
	u.follow(u.run("fault throttle old --for 5m"+u.gateway, 0), "fault clear", "")
}

func (u adviceUser) keepText() {
	u.run("queue create jobs orders --max-receives 1 --visibility 0s"+u.gateway, 0)
	u.run("queue create mail orders"+u.gateway, 0)
	paste(u.t, "echo '"+likeAdvice+"' | shardstream put orders"+u.gateway, 0, "")
	for line, status := range map[string]int{
		"tail orders --from trim-horizon --no-follow" + u.gateway:     0,
		"search orders queue" + u.gateway:                             0,
		"consumers describe '" + likeAdvice + "'" + u.brokers:         1,
		"work mail --until-empty" + u.gateway + " -- sh -c 'cat >&2'": 0,
	} {
		paste(u.t, "shardstream "+line, status, likeAdvice)
	}
	paste(u.t, "shardstream stream tags orders 'note=run shardstream queue list'"+u.gateway, 0, "queue list\n")
}

func (u adviceUser) repairConsumers() {
	awaitMatch(u.t, likeAdvice, "queue receive jobs"+u.gateway)
	u.run("queue receive jobs --wait 1s"+u.gateway, 0) // makes the record a dead letter
	u.follow(awaitMatch(u.t, ".*queue dead-letters.*", "queue describe jobs"+u.gateway), "queue dead-letters", likeAdvice)
	paste(u.t, "shardstream queue describe jobs --json"+u.gateway, 0, "'shardstream queue dead-letters jobs'")
	u.follow(awaitMatch(u.t, ".*queue restore.*", "cluster status --consumers"+u.brokers), "queue restore", "1 dead letter")

	u.run("mapping create charge orders --from trim-horizon"+u.gateway, 0)
	described := awaitMatch(u.t, "(?s).*"+likeAdvice+".*skip it.*", "mapping describe charge"+u.gateway)
	u.follow(described, "tail", likeAdvice)
	u.follow(u.run("consumers describe charge"+u.brokers, 0), "tail", likeAdvice)
	u.follow(u.follow(described, "mapping skip", "skipped 1 record"), "tail", likeAdvice)
	const rewind = "consumers rewind charge --to latest --yes"
	u.follow(u.run(rewind+u.gateway, 1), "mapping pause", "paused")
	u.follow(u.run(rewind+u.brokers, 0), "mapping resume", "")
}
