package e2e

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/admin/lag"
	"shardstream/test/harness/proctest"
)

// guardedKeys returns the flags of a site with the unrestricted keys ann, bob and admin, and the key partner, which needs a policy to read.
func guardedKeys(t *testing.T) []string {
	return signedFlags(t, map[string]string{
		"ann": "", "bob": "", "admin": "", "partner": "actions: [ListStreams]",
		"site":  "actions: [DescribeStreamSummary, ListShards, GetShardIterator, GetRecords, GetResourcePolicy, ListStreamConsumers]",
		"blind": "actions: [DescribeStreamSummary, ListShards, GetShardIterator, GetRecords]",
	})
}

// startGuardedSites starts a source with the stream orders, and a site that can mirror it.
func startGuardedSites(t *testing.T, sourceFlags ...string) (a, b *mirrorSite) {
	a = startSite(t, append(append(sourceFlags, guardedKeys(t)...), "--stream", "orders:1")...)
	a.put("orders", "first", 5)
	return a, startGuardedMirrorSite(t, a)
}

// startGuardedMirrorSite starts a site whose roles site, blind and admin use the source's keys of those names.
func startGuardedMirrorSite(t *testing.T, source *mirrorSite) *mirrorSite {
	role := func(key string) string { return sourceRole(key, key, "s", "us-east-1", source.Endpoint(), "*") }
	roles := proctest.SourceRoles(t, source.Endpoint(), role("site"), role("blind"), role("admin"))
	return startSite(t, append(guardedKeys(t), "--delivery-roles", roles)...)
}

func policyStatement(effect, user, arn string, actions ...string) string {
	return fmt.Sprintf(`{"Effect":%q,"Principal":{"AWS":"arn:aws:iam::000000000000:user/%s"},"Action":["kinesis:%s"],"Resource":%q}`,
		effect, user, strings.Join(actions, `","kinesis:`), arn)
}

func readStatement(effect, user, stream string) string {
	return policyStatement(effect, user, streamARNs+stream, "GetShardIterator", "GetRecords")
}

func (s *mirrorSite) putPolicy(arn string, statements ...string) {
	s.t.Helper()
	_, err := s.k.PutResourcePolicy(s.t.Context(), &kinesis.PutResourcePolicyInput{
		ResourceARN: &arn, Policy: new(`{"Statement":[` + strings.Join(statements, ",") + `]}`),
	})
	must(s.t, err)
}

func (s *mirrorSite) clientOf(key string) *kinesis.Client {
	return client(s.Endpoint(), once, signedAs(key))
}

// readAs returns the first page of a stream's first shard.
func (s *mirrorSite) readAs(key, stream string) ([]types.Record, error) {
	k := s.clientOf(key)
	from, err := k.GetShardIterator(s.t.Context(), &kinesis.GetShardIteratorInput{
		StreamName: &stream, ShardId: new(shard0), ShardIteratorType: types.ShardIteratorTypeTrimHorizon,
	})
	if err != nil {
		return nil, err
	}
	page, err := k.GetRecords(s.t.Context(), &kinesis.GetRecordsInput{ShardIterator: from.ShardIterator})
	if err != nil {
		return nil, err
	}
	return page.Records, nil
}

// checkReaders returns an error unless each key can read a record. A key that begins with ! must be denied.
func (s *mirrorSite) checkReaders(stream string, keys ...string) error {
	for _, key := range keys {
		name, isDenied := strings.CutPrefix(key, "!")
		records, err := s.readAs(name, stream)
		if isDenied && proctest.Code(err) != "AccessDeniedException" || !isDenied && len(records) == 0 {
			return fmt.Errorf("want %s, but that key gets %d records of %s: %v", key, len(records), stream, err)
		}
	}
	return nil
}

func (s *mirrorSite) awaitReaders(stream string, keys ...string) {
	s.t.Helper()
	proctest.Eventually(s.t, func() error { return s.checkReaders(stream, keys...) })
}

// TestMirrorFollowsPolicies also uses the public API, as a mirror of AWS does.
func TestMirrorFollowsPolicies(t *testing.T) {
	t.Parallel()
	for _, console := range []string{"on", "off"} {
		t.Run("console "+console, func(t *testing.T) {
			t.Parallel()
			a, b := startGuardedSites(t, "--console="+console)
			const orders, trial = streamARNs + "orders", streamARNs + "trial"
			a.putPolicy(orders, readStatement("Deny", "ann", "orders"), readStatement("Allow", "partner", "orders"))
			b.mirror("trial", "--source orders --role site")
			must(t, b.checkReaders("trial", "!ann", "!partner"))
			b.awaitReaders("trial", "bob")
			must(t, lacks(b.run("stream tags trial")+b.run("stream describe trial --json"), "!aws:shardstream"))

			// The operator copies the grant, and adds a Deny. The source's Deny returns.
			b.putPolicy(trial, readStatement("Deny", "bob", "trial"), readStatement("Allow", "partner", "trial"))
			b.awaitReaders("trial", "!ann", "!bob", "partner")

			a.putPolicy(orders, readStatement("Allow", "bob", "orders"))
			b.awaitReaders("trial", "ann", "!bob", "!partner")

			a.Kill(t)
			b.awaitOutput("mirror status trial", "cannot reach the source")
			must(t, b.checkReaders("trial", "ann", "!bob"))
			b.run("mirror promote trial --force --yes")
			must(t, b.checkReaders("trial", "ann", "!bob"))
		})
	}
}

func TestCopyOfSettingsKeepsTheMirrorsOwnDenies(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	const orders, copySettings = streamARNs + "orders", "mirror create orders --role admin --with-settings"
	b.mirror("orders", "--role admin")
	b.putPolicy(orders, readStatement("Deny", "bob", "orders"))
	a.putPolicy(orders, readStatement("Allow", "partner", "orders"))
	must(t, lacks(b.run(copySettings), "the policy of the stream"))
	b.awaitReaders("orders", "partner")
	must(t, b.checkReaders("orders", "ann", "!bob"))
	must(t, lacks(b.run(copySettings), "!COPIED"))
	must(t, lacks(b.run("mirror promote orders --dry-run"), "additional Deny statements"))
}

func TestUndoOfAReplacementLiftsNoRestrictionUnasked(t *testing.T) {
	t.Parallel()
	a, b := newFailoverSites(t)
	a.run("stream create orders --shards 1")
	a.run("stream protect orders") // or the cluster would purge it once the mirror has caught up
	a.put("orders", "early", 5)
	b.mirror("orders")
	b.awaitRecords("orders", 5)
	a.run("stream fence orders")
	b.insist("mirror promote orders --force --yes")
	b.putPolicy(streamARNs+"orders", readStatement("Deny", "ann", "orders"))
	a.run(replaceAndSave + t.TempDir())
	a.awaitRecords("orders", 5)

	const undo = "stream undelete orders --undo-replace"
	must(t, lacks(a.operate(undo+" --yes"), "an older resource policy", "--accept-loss policies", "exit status 1"))
	must(t, lacks(a.operate(undo+" --accept-loss policies"), "stream orders is back"))
}

func TestThirdSiteWithholdsWhatItsSourceWithholds(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	c := startGuardedMirrorSite(t, b)
	b.mirror("orders", "--role site")
	c.mirror("orders", "--role site")
	c.awaitReaders("orders", "ann")

	const orders = streamARNs + "orders"
	a.putPolicy(orders, readStatement("Deny", "ann", "orders"), policyStatement("Deny", "site", orders, "GetResourcePolicy"))
	c.awaitReaders("orders", "!ann")
	must(t, lacks(c.run("mirror status orders"), "the source is a mirror that withholds its records"))
	a.putPolicy(orders, readStatement("Deny", "bob", "orders"))
	c.awaitReaders("orders", "ann", "!bob")
}

func TestMirrorFollowsTheRestrictionsOfConsumers(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	there := proctest.RegisterConsumer(t, a.k, "orders", "app")
	a.putPolicy(there, policyStatement("Deny", "ann", there, "SubscribeToShard"))
	b.mirror("orders", "--role site")
	here := proctest.RegisterConsumer(t, b.k, "orders", "app")
	proctest.RegisterConsumer(t, b.k, "orders", "own")
	proctest.Eventually(t, func() error {
		out, err := b.k.GetResourcePolicy(t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: &here})
		must(t, err)
		return lacks(*out.Policy, "Deny", "user/ann", here)
	})

	_, err := a.k.DeregisterStreamConsumer(t.Context(), &kinesis.DeregisterStreamConsumerInput{ConsumerARN: &there})
	must(t, err)
	proctest.Eventually(t, func() error {
		out, err := b.k.ListStreamConsumers(t.Context(), &kinesis.ListStreamConsumersInput{StreamARN: new(streamARNs + "orders")})
		must(t, err)
		if len(out.Consumers) != 1 || *out.Consumers[0].ConsumerName != "own" {
			return errors.New("the mirror must have only its own consumer")
		}
		return nil
	})
}

const whyWithheld = "withholds its records from readers: the role lacks the permission kinesis:GetResourcePolicy"

func TestNewMirrorWithholdsRecordsIfItCannotReadPolicies(t *testing.T) {
	t.Parallel()
	_, b := startGuardedSites(t)
	must(t, lacks(b.run("mirror create orders --role blind --poll 200ms"), "created mirror orders", whyWithheld))
	must(t, b.checkReaders("orders", "!ann"))
	b.fails("mirror status orders --wait", "has caught up, but "+whyWithheld)
	must(t, b.checkReaders("orders", "!ann"))
	b.fails("mirror promote orders --dry-run", "--accept-loss policies")
	b.awaitMetrics(troubleMetric("orders", lag.Withheld))
	b.run("mirror update orders --accept-loss policies")
	b.awaitRecords("orders", 5)
}

func TestWithholdingMirrorReplacesNoStream(t *testing.T) {
	t.Parallel()
	_, b := startGuardedSites(t)
	b.mirror("orders", "--role site")
	b.awaitRecords("orders", 5)
	b.insist("mirror promote orders --force --yes")
	b.run("stream fence orders")
	b.fails("mirror create orders --role blind --replace --yes --accept-loss failover", "kinesis:GetResourcePolicy", "--accept-loss policies")
	must(t, b.checkReaders("orders", "ann"))
}

func TestMirrorWithholdsRecordsWhileItCannotReadPolicies(t *testing.T) {
	t.Parallel()
	a, b := startGuardedSites(t)
	const orders = streamARNs + "orders"
	b.mirror("open", "--source orders --role blind --accept-loss policies")
	b.mirror("orders", "--role site")
	b.awaitReaders("orders", "ann")
	subscription := proctest.Subscribe(t, b.k, proctest.RegisterConsumer(t, b.k, "orders", "app"), types.ShardIteratorTypeLatest)
	defer subscription.Close()

	hidePolicy := policyStatement("Deny", "site", orders, "GetResourcePolicy")
	a.putPolicy(orders, hidePolicy)
	b.awaitReaders("orders", "!ann")
	a.put("orders", "second", 5)
	for event := range subscription.Events() {
		if records := event.(*types.SubscribeToShardEventStreamMemberSubscribeToShardEvent).Value.Records; len(records) > 0 {
			t.Fatalf("an open subscription got %d withheld records", len(records))
		}
	}
	b.fails("search orders second", "can't follow the policies of its source")
	must(t, lacks(b.run("mirror status orders --wait --accept-loss policies"), whyWithheld, "mirror update orders --accept-loss policies"))
	report, err := b.Operate(t.Context(), "cluster", "status")
	must(t, lacks(report+fmt.Sprint(err), "NOT HEALTHY", whyWithheld, "exit status 1"))
	b.awaitMetrics(troubleMetric("orders", lag.Withheld), "!"+troubleMetric("open", lag.Withheld))
	b.fails("mirror promote orders --force --yes --accept-loss unfenced", "may lack access restrictions", "--accept-loss policies")
	b.awaitRecords("open", 10)

	b.as("partner").fails("mirror update orders --accept-loss policies", "not authorized", "DeleteResourcePolicy")
	b.run("mirror update orders --accept-loss policies")
	b.awaitRecords("orders", 10)
	succeeds(t, "cluster", "status", "--broker", b.GRPC)
	b.run("mirror update orders --follow-protection")
	must(t, b.checkReaders("orders", "!ann"))

	a.putPolicy(orders, readStatement("Deny", "bob", "orders"))
	b.awaitReaders("orders", "ann", "!bob")
	must(t, lacks(b.run("mirror status orders"), "!withholds"))
	must(t, b.checkReaders("open", "bob"))
}

func TestMirrorNeverStoresEncryptedRecordsInPlainText(t *testing.T) {
	t.Parallel()
	keyring := func(aliases ...string) string {
		path := filepath.Join(t.TempDir(), "keyring.yaml")
		succeeds(t, "keyring", "init", path)
		for _, alias := range aliases {
			succeeds(t, "keyring", "add", "--alias", alias, path)
		}
		return path
	}
	a := startSite(t, "--stream=orders:1", "--stream=cards:1", "--kms-keyring", keyring("alias/both", "alias/source"))
	b := startMirrorSite(t, a.Endpoint(), "--kms-keyring", keyring("alias/both"))
	expectEncrypted := func(stream string, want int) {
		t.Helper()
		b.awaitRecords(stream, 5)
		records, err := b.readAs("anyone", stream)
		must(t, err)
		got := 0
		for _, r := range records {
			if r.EncryptionType == types.EncryptionTypeKms {
				got++
			}
		}
		if got != want {
			t.Errorf("%s has %d encrypted records, want %d", stream, got, want)
		}
	}
	b.mirror("orders")
	b.mirror("cards")
	b.catchUp("orders")
	a.run("stream encryption orders on --key-id alias/both")
	a.put("orders", "secret", 5)
	a.run("stream encryption cards on --key-id alias/source")
	a.put("cards", "secret", 5)
	expectEncrypted("orders", 5)

	b.awaitOutput("mirror status cards", "can't use the source's key", "stream encryption cards on --key-id")
	b.awaitMetrics(troubleMetric("cards", lag.Failing))
	b.awaitRecords("cards", 0)
	b.run("stream encryption cards on")
	expectEncrypted("cards", 5)

	b.fails("mirror create plain --source cards --role "+proctest.SourceRole, "alias/source", "--kms-key", "--accept-loss plaintext")
	b.mirror("plain", "--source cards --accept-loss plaintext")
	expectEncrypted("plain", 0)
	b.mirror("same-key", "--source orders")
	expectEncrypted("same-key", 5)
	a.run("stream encryption orders off")
	b.mirror("older-records", "--source orders")
	expectEncrypted("older-records", 5)
}
