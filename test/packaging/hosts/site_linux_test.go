package hosts

import (
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

const (
	broker  = "shardstream-broker"
	gateway = "shardstream-gateway"
	stream  = "orders"
)

// systemdSite is three machines, their operator, and a client of the first machine's gateway.
type systemdSite struct {
	machines []*machine
	operator shell
	dir      string // the operator's
	client   *kinesis.Client
	producer *kinesis.Client // of the load
	history  *history.History

	isRestored bool // so its backup location has the backups of two clusters
}

// ssh stands in for the manual's "ssh [-t] MACHINE sudo COMMAND".
const ssh = `#!/bin/sh
[ "$1" = -t ] && shift
machine=$1 && shift 2 && exec "./$machine.enter" "$@"`

// newBareSite returns three machines on which only the package is installed.
func newBareSite(t *testing.T, deb string) *systemdSite {
	if debian == "" {
		t.Skip("needs root and a Debian system to boot: run make test-outside ONLY=hosts")
	}
	must(t, prepare())
	s := &systemdSite{dir: t.TempDir(), history: history.New()}
	path := s.dir + "/usr/bin:" + proctest.Repository(".cache/venv/bin") + ":" + systemPath
	s.operator = shell{"env", "-C", s.dir, "HOME=" + s.dir, "PATH=" + path, "AWS_EC2_METADATA_DISABLED=true"}
	s.operator.run(t, `dpkg-deb --extract "$1" .; ln -s usr/share/shardstream deploy
		echo "$2" >usr/bin/ssh; chmod +x usr/bin/ssh`, deb, ssh)
	for n := 1; n <= 3; n++ {
		s.machines = append(s.machines, s.newMachine(t, deb, n))
	}
	return s
}

// newMachine boots machine number n, and installs the package.
func (s *systemdSite) newMachine(t *testing.T, deb string, n int) *machine {
	m := newMachine(t, s.dir, n)
	m.upload(t, deb, "shardstream.deb")
	m.run(t, "apt install ./shardstream.deb")
	m.expect(t, broker, "ActiveState", "inactive")
	s.operator.run(t, "ln -sf $1.enter $2.enter; ln -sf $1.enter $3.enter", m.name, m.address, m.address6)
	return m
}

// newSite configures the machines manually, as docs/reference/servers.md shows. The shipped settings already have their addresses.
func newSite(t *testing.T, deb string) *systemdSite {
	s := newBareSite(t, deb)
	s.operator.run(t, listing(t, serversPage, "deploy/setup.sh"))
	for _, m := range s.machines {
		m.run(t, `sed -i "s/zone: a/zone: rack-$1/" /etc/shardstream/broker.yaml`, m.name)
	}
	s.uploadSecrets(t)
	return s
}

func (s *systemdSite) uploadSecrets(t *testing.T) {
	for _, m := range s.machines {
		for _, folder := range []string{"certs/broker", "certs/gateway", "certs/keys"} {
			m.upload(t, filepath.Join(s.dir, folder), folder)
		}
	}
}

// startCommands returns the commands that start a manually configured machine.
func startCommands(t *testing.T) string {
	return listing(t, serversPage, "systemctl enable --now")
}

// start runs the commands on each machine, waits for the cluster, and creates the stream. port is the gRPC port of brokers.
func (s *systemdSite) start(t *testing.T, commands, port string) {
	for _, m := range s.machines {
		m.run(t, commands)
	}
	s.operator = append(s.operator, "SHARDSTREAM_CERTS=certs/operator", "SHARDSTREAM_BROKER=10.0.0.1:"+port+",10.0.0.2:"+port)
	s.awaitHealthy(t)
	s.connect(t, "certs/ca.crt", s.operator.run(t, ". certs/admin.env; echo $AWS_SECRET_ACCESS_KEY"))
	proctest.CreateStream(t, s.client, stream, 6)
}

// connect creates the client, with the secret of the access key admin.
func (s *systemdSite) connect(t *testing.T, caFile, secret string) {
	trust := proctest.Trusting(s.operator.run(t, "cat $1", caFile))
	https := &http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{TLSClientConfig: trust}}
	t.Cleanup(https.CloseIdleConnections)
	s.client = proctest.Client("https://10.0.0.1:4567", https, func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("admin", secret, "")
	})
	s.producer = s.client
}

// awaitHealthy waits until all gateways serve, and all brokers are live and in sync.
func (s *systemdSite) awaitHealthy(t *testing.T) {
	t.Helper()
	for _, m := range s.machines {
		m.awaitServing(t, gateway)
	}
	s.operator.await(t, "shardstream cluster status")
}

// step runs a subtest while clients put records without retries. The cluster must then become healthy, and have each acknowledged
// record of all steps exactly once. A failed step ends the test.
func (s *systemdSite) step(t *testing.T, name string, act func(*testing.T)) {
	passed := t.Run(name, func(t *testing.T) {
		load := s.history.StartLoad(t, s.producer, stream, name, 2)
		s.history.AwaitMore(t, 100)
		act(t)
		s.awaitHealthy(t)
		s.history.AwaitMore(t, 100)
		load.Stop()
		s.history.VerifyAsConsumer(t, proctest.Retrying(s.client), stream)
		acknowledged, _ := s.history.Counts()
		t.Logf("%d records acknowledged so far; %s", acknowledged, load.Phase())
	})
	if !passed {
		t.FailNow()
	}
}
