package hosts

import (
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/kinesis"

	"shardstream/test/harness/lake"
	"shardstream/test/harness/proctest"
)

const (
	storeAddress = "10.0.0.100:9000"
	backupJob    = "shardstream-backup@cluster.service"
	backupTimer  = "shardstream-backup@cluster.timer"
)

// TestProduction follows the guides from `cluster init` through the production checklist, and then through later changes.
// Once a server has its disk and the package, only the guides' commands change it.
func TestProduction(t *testing.T) {
	s := newBareSite(t, currentDeb)
	startStore(t)
	workstation, spare := s.newWorkstation(t), s.newMachine(t, currentDeb, 4)
	mountDataDisks(t, append(s.machines, spare)...)
	s.follow(t, clusterPage, "cluster init 10.0.0.1")
	s.addSettings(t, listing(t, clusterPage, "account-id"))
	s.follow(t, clusterPage, "ssh 10.0.0.1")
	s.useProfile(t)
	s.follow(t, clusterPage, "export AWS_CONFIG_FILE")
	s.connectAsAdmin(t)
	proctest.CreateStream(t, s.client, stream, 6)

	s.step(t, "first checks", func(t *testing.T) {
		s.follow(t, operationsPage, "cluster members")
		s.operator.fail(t, "MissingAuthenticationToken", listing(t, productionPage, "--no-sign-request"))
		s.expectInSummary(t, ":123456789012:")
		s.checkDataDisks(t)
	})
	s.step(t, "access keys", s.addKeys)
	s.step(t, "encryption", s.encrypt)
	s.step(t, "archive", s.enableArchive)
	s.step(t, "scheduled backup", func(t *testing.T) { s.scheduleBackups(t, workstation) })
	s.loseAllAndRestore(t, workstation, 1, 2, 3)
	s.step(t, "restored", s.checkDataDisks)

	s.step(t, "setting", func(t *testing.T) {
		s.addSettings(t, "{broker: {leaders: spread}, gateway: {request-timeout: 20s}}")
		s.applyChange(t, 6)
		s.applyChange(t, 0)
	})
	s.step(t, "wrong setting", s.tryWrongChange)
	s.step(t, "lost keys", s.tryLosingKeys)
	s.step(t, "failed restart", s.tryFailedRestart)
	s.step(t, "replacement", func(t *testing.T) { s.replaceThirdMachine(t, spare) })
	s.step(t, "renewal", func(t *testing.T) { s.renew(t, workstation) })

	// With a founding machine replaced, the bundles alone could not form a cluster.
	s.loseAllAndRestore(t, workstation, 1, 2, 4)
	s.step(t, "restored again", func(t *testing.T) { s.operator.run(t, "shardstream archive check --read") })

	s.operator.run(t, "shardstream certs rotate add")
	s.connectAsAdmin(t) // the client now trusts both CAs
	s.step(t, "CA rotation", func(t *testing.T) {
		s.applyChange(t, 0)
		for _, step := range []string{"use", "retire"} {
			s.operator.run(t, "shardstream certs rotate $1 --yes", step)
			s.applyChange(t, 0)
		}
		awaitBackup(t, workstation)
	})
	s.step(t, "removal of the timer", func(t *testing.T) {
		workstation.run(t, `apt remove --yes shardstream; test -z "$(find /etc/systemd -type l -name 'shardstream*')"`)
		workstation.expect(t, backupTimer, "ActiveState", "inactive")
	})
}

// startStore starts an S3 server with the manual's buckets, on the machines' bridge.
func startStore(t *testing.T) {
	dir := t.TempDir()
	shell{}.run(t, `mkdir -p "$1"/data/{backups,history}`, dir)
	args, env := lake.MinIOCommand(t, storeAddress, dir+"/data")
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = env
	client := &http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	proctest.Start(t, "MinIO", dir+"/log", cmd).AwaitReady(t, client, "http://"+storeAddress+lake.MinIOReady)
}

// storeEnvironment returns a page's environment file, with the address and the credentials of the test's S3 server.
func storeEnvironment(t *testing.T, page string) string {
	return listing(t, page, "\nAWS_SECRET_ACCESS_KEY", "_ID=...", "_ID="+lake.AccessKey, "_KEY=...", "_KEY="+lake.SecretKey) +
		"AWS_ENDPOINT_URL_S3=http://" + storeAddress + "\nAWS_EC2_METADATA_DISABLED=true\n"
}

// newWorkstation boots a machine outside the cluster, which shares ./cluster with the operator's shell.
func (s *systemdSite) newWorkstation(t *testing.T) *machine {
	m := s.newMachine(t, currentDeb, 9)
	m.run(t, "mkdir -m 700 cluster; ln -s env /usr/bin/sudo")
	s.operator.run(t, `ln -s "$1/root/cluster"`, m.root)
	return m
}

// mountDataDisks gives each machine a second file system, /srv/disk, and mounts that at the manual's mount point.
func mountDataDisks(t *testing.T, machines ...*machine) {
	for _, m := range machines {
		m.run(t, `mkdir -p /srv/disk /mnt/data; mount -t tmpfs -o mode=755 tmpfs /srv/disk; mkdir /srv/disk/lost+found
			echo "/srv/disk /mnt/data none bind,nofail" >>/etc/fstab
			systemctl daemon-reload; mount --all`)
	}
}

func (s *systemdSite) checkDataDisks(t *testing.T) {
	for _, m := range s.machines {
		m.run(t, `find /srv/disk/shardstream/journal -type f | grep .; test -z "$(find /var/lib/shardstream -type f)"`)
	}
}

func (s *systemdSite) expectInSummary(t *testing.T, text string) {
	t.Helper()
	s.operator.await(t, `aws kinesis describe-stream-summary --stream-name $1 --profile cluster | grep -F "$2"`, stream, text)
}

// addKeys gives access to a colleague and to an application. The load then uses the application's key.
func (s *systemdSite) addKeys(t *testing.T) {
	s.follow(t, clusterPage, "issue operator alice")
	secret := submatch(t, `AWS_SECRET_ACCESS_KEY=(\S+)`, s.follow(t, accessPage, "create-key shop"))
	s.applyChange(t, 0)
	s.operator.run(t, "shardstream cluster members --certs cluster/certs/alice")
	s.producer = kinesis.New(s.client.Options(), func(o *kinesis.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider("shop", secret, "")
	})
}

func submatch(t *testing.T, pattern, text string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("want %q in:\n%s", pattern, text)
	}
	return match[1]
}

func (s *systemdSite) encrypt(t *testing.T) {
	s.follow(t, encryptionPage, "keyring init")
	s.addSettings(t, listing(t, encryptionPage, "kms-keyring"))
	s.applyChange(t, len(s.machines))
	s.follow(t, encryptionPage, "stream encryption")
	s.expectInSummary(t, `"EncryptionType": "KMS"`)
	checkSandbox(t, s.machines[0], broker, "shardstream", "/etc/shardstream/files/gateway/keyring.yaml")
}

func (s *systemdSite) enableArchive(t *testing.T) {
	s.addSettings(t, listing(t, diskSpacePage, "archive-after", "24h", "10s"))
	s.write(t, "cluster/files/broker/environment", storeEnvironment(t, diskSpacePage))
	s.applyChange(t, 3)
	s.follow(t, diskSpacePage, "increase-stream-retention-period")
	t.Log(s.operator.await(t, `shardstream archive check --read --json >check; grep -E '"chunks": ?[1-9]' check`))
}

func (s *systemdSite) scheduleBackups(t *testing.T, workstation *machine) {
	environment := storeEnvironment(t, backupPage)
	s.write(t, "cluster/backup.env", environment)
	t.Log(s.operator.run(t, "set -a; . cluster/backup.env\n"+listing(t, backupPage, "certs issue backup")))
	workstation.expect(t, backupTimer, "UnitFileState", "disabled")
	workstation.run(t, listing(t, backupPage, "systemctl enable"))

	s.write(t, "cluster/backup.env", environment+"AWS_SECRET_ACCESS_KEY=wrong\n")
	workstation.await(t, "systemctl start $1 || true; systemctl --failed | grep $1", backupJob)
	t.Log(s.operator.await(t, "shardstream cluster status | grep 'backup.*SignatureDoesNotMatch'"))
	s.write(t, "cluster/backup.env", environment)

	workstation.run(t, `mkdir /etc/systemd/system/$1.d
		printf '[Timer]\nOnCalendar=*:*:0/10\nAccuracySec=1s\n' >/etc/systemd/system/$1.d/often.conf
		systemctl daemon-reload; systemctl restart $1`, backupTimer)
	awaitBackup(t, workstation)
}

// awaitBackup waits until the timer has started another backup, and that has succeeded. It returns the job's log.
func awaitBackup(t *testing.T, workstation *machine) string {
	t.Helper()
	log := workstation.await(t, `journalctl --output cat --unit $1 --since @$2 | sed -n '/^Starting/,$p' >backup.log
		grep -q ^Finished backup.log; cat backup.log`, backupJob, workstation.run(t, "date +%s.%6N"))
	t.Log(log)
	return log
}

// loseAllAndRestore replaces all servers by empty machines with these numbers, and restores the timer's last backup.
// No load may run, because a restore loses the records after that backup.
func (s *systemdSite) loseAllAndRestore(t *testing.T, workstation *machine, numbers ...int) {
	awaitBackup(t, workstation)
	for _, m := range s.machines {
		m.erase(t)
	}
	for i, n := range numbers {
		s.machines[i] = s.newMachine(t, currentDeb, n)
	}
	mountDataDisks(t, s.machines...)

	const archive = " --archive s3://history/shardstream"
	third := s.machines[2].address
	function := listing(t, backupPage, "restore_on() {", "10.0.0.3", third, " --nodes", archive+" --nodes")
	first := strings.TrimSpace(function + listing(t, backupPage, "restore_on 10.0.0.1"))
	if s.isRestored {
		refusal, _ := s.operator.try(first) // submatch fails unless the command has listed the clusters
		first += " --from-cluster " + submatch(t, `the last backup is \S+ for cluster (\S+), restored from`, refusal)
	}
	s.isRestored = true
	out := s.operator.run(t, first)
	flags := submatch(t, `add: (.+)`, out)
	t.Log(s.operator.run(t, function+listing(t, backupPage, "restore_on 10.0.0.2", "10.0.0.3", third, "--backup NAME --cluster-id ID", flags)))
	s.follow(t, backupPage, "--take-over", "10.0.0.3", third)
	s.awaitHealthy(t)
}

// tryWrongChange checks that the loop fails at the first machine, and changes nothing.
func (s *systemdSite) tryWrongChange(t *testing.T) {
	settings := s.operator.run(t, "cat cluster/settings.yaml")
	s.addSettings(t, "gateway: {kms-keyring: /etc/shardstream/missing.yaml}")
	out, err := s.operator.try("set +e\n" + listing(t, clusterPage, "for host in"))
	if err == nil || strings.Count(out, "Nothing has changed") != 1 {
		t.Fatalf("want exactly one failed installation, got %v:\n%s", err, out)
	}
	s.write(t, "cluster/settings.yaml", settings)
	s.applyChange(t, 0)
}

// tryLosingKeys checks that the loop does not drop a key that only the running gateway's environment still names.
func (s *systemdSite) tryLosingKeys(t *testing.T) {
	const dropIn, keyring = "/etc/systemd/system/" + gateway + ".service.d/keyring.conf", "/etc/shardstream/local.yaml"
	s.machines[0].run(t, `cp /etc/shardstream/files/gateway/keyring.yaml $2; shardstream keyring add $2; chown shardstream-gateway $2
		printf '%s\n' '[Service]' Environment=SHARDSTREAM_KMS_KEYRING=$2 >$1
		systemctl daemon-reload; systemctl restart $3; rm $1`, dropIn, keyring, gateway)
	out, err := s.operator.try("set +e\n" + listing(t, clusterPage, "for host in", "--restart", "--restart --overwrite"))
	if err == nil || strings.Count(out, "Nothing was changed") != 1 || !strings.Contains(out, "lacks encryption keys of "+keyring) {
		t.Fatalf("want exactly one installation that refuses to lose keys, got %v:\n%s", err, out)
	}
	s.follow(t, clusterPage, "for host in", "--restart", "--restart --accept-loss keys")
	s.applyChange(t, 0)
}

// tryFailedRestart checks that the loop refuses a changed unit, and stops at a broker that exits until the operator starts it.
func (s *systemdSite) tryFailedRestart(t *testing.T) {
	const dropIn = "/etc/systemd/system/" + broker + ".service.d/wrong.conf"
	expectOneFailure := func(want string, replacements ...string) {
		t.Helper()
		out, err := s.operator.try("set +e\n" + listing(t, clusterPage, "for host in", replacements...))
		if err == nil || strings.Count(out, want) != 1 {
			t.Fatalf("want exactly one failure with %q, got %v:\n%s", want, err, out)
		}
	}
	s.machines[0].run(t, `printf '%s\n' '[Service]' BindPaths=/mnt:/var/lib/shardstream >$1`, dropIn)
	expectOneFailure("differs from the packaged one in BindPaths=")
	s.machines[0].run(t, `printf '%s\n' '[Service]' Environment=SHARDSTREAM_LEADERS=wrong >$1`, dropIn)
	expectOneFailure("has exited", "--restart", "--restart --skip-startup-check")
	s.machines[0].run(t, "rm $1", dropIn)
	expectOneFailure("but " + broker + " is stopped")
	s.machines[0].run(t, "systemctl start $1", broker)
	s.applyChange(t, 0)
}

func (s *systemdSite) replaceThirdMachine(t *testing.T, spare *machine) {
	old := s.machines[2]
	old.kill(t)
	s.follow(t, clusterPage, "cluster init 10.0.0.4")
	s.machines[2] = spare
	s.operator.await(t, "shardstream cluster members | grep -E '^10.0.0.4 +live'")
	out := s.follow(t, operationsPage, "cluster drain")
	s.awaitHealthy(t)
	s.applyChange(t, 6)
	s.checkDataDisks(t)
	s.operator.run(t, "shardstream tail $1 --last 1 --no-follow --endpoint https://$2:4567 | grep .", stream, spare.address)

	// The old machine returns, and gets the commands that `cluster init --remove` has printed.
	old.boot(t)
	s.operator.run(t, `echo "$1" | grep "^ *ssh $2 " >retire.sh; . ./retire.sh`, out, old.address)
	old.expect(t, gateway, "ActiveState", "inactive")
	old.run(t, "test ! -e /etc/shardstream/files")
	old.kill(t)
}

// renew lets all certificates come close to their expiry, and renews them.
func (s *systemdSite) renew(t *testing.T, workstation *machine) {
	const warning = "the backup certificate expires"
	s.operator.run(t, "shardstream certs renew --days 5")
	s.applyChange(t, 0)
	t.Log(s.operator.await(t, "shardstream cluster status | grep 'certs renew --dir .*/cluster/certs'"))
	if !strings.Contains(awaitBackup(t, workstation), warning) {
		t.Error("the backup does not warn about its certificate")
	}
	s.follow(t, tlsPage, "certs renew")
	s.applyChange(t, 0)
	if strings.Contains(awaitBackup(t, workstation), warning) {
		t.Error("the backup still uses its old certificate")
	}
}
