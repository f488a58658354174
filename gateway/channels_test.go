package gateway

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"shardstream/gateway/access/audit"
	"shardstream/gateway/access/credentials"
	pb "shardstream/proto/shardstream/v1"
)

const channelKeys = `
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: TENANT, secret-key: s, streams: [orders], roles: [orders-*]}
  - {access-key: NOROLES, secret-key: s, streams: [orders]}
  - {access-key: NOPASS, secret-key: s, actions: ["kinesis:*"]}
  - {access-key: NOASSOCIATE, secret-key: s, actions: [CreateChannel, "iam:PassRole"]}
  - {access-key: EXACT, secret-key: s, actions: [CreateChannel, AssociateStreamsWithChannel, "iam:PassRole"]}
  - {access-key: ONE, secret-key: s, streams: ["arn:aws:kinesis:*:*:channel/of-other"]}
  - {access-key: OTHER, secret-key: s, user: "arn:aws:iam::222222222222:role/other"}
`

func TestChannelRights(t *testing.T) {
	set, err := credentials.Parse([]byte(channelKeys))
	must(t, err)
	log := &logText{}
	e := newEnv(t, func(c *Config, _ *fakeBroker) {
		c.Credentials, c.Audit = func() *credentials.Set { return set }, audit.Writer(log)
	})
	e.sign = e.signAs("ADMIN")
	for _, name := range []string{"orders", "other"} {
		e.broker.editStream(e.create(name, 1), func(s *pb.Stream) {
			settings := &pb.ChannelSettings{Destination: &pb.ChannelSettings_Objects{Objects: &pb.ChannelObjects{}}}
			s.Channels = []*pb.Channel{{Id: "of-" + name, Name: name, Settings: settings}}
		})
	}
	check := func(user, op string, in m, allowed bool) {
		t.Helper()
		if a := e.as(user).call(op, in); (a.body["__type"] == "AccessDeniedException") == allowed {
			t.Errorf("%s: %s %v: %d %s", user, op, in, a.status, a.raw)
		}
	}
	// The gateway has no destinations, so it refuses an allowed call for its role.
	create := func(user, stream, role string, allowed bool) {
		t.Helper()
		check(user, "CreateChannel", m{
			"ChannelName": "new", "ServiceExecutionRoleARN": "arn:aws:iam::123456789012:role/" + role,
			"StreamConfigurationList":    []m{{"StreamARN": arnPrefix + "stream/" + stream, "RecordConfiguration": m{"RecordFormatType": "JSON"}}},
			"S3DestinationConfiguration": m{"StorageConfiguration": m{"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": "123456789012", "CompressionType": "NONE"}},
		}, allowed)
	}
	for user, allowed := range map[string]bool{"ADMIN": true, "TENANT": true, "EXACT": true, "NOROLES": false, "NOPASS": false, "NOASSOCIATE": false, "OTHER": false} {
		create(user, "orders", "orders-lake", allowed)
	}
	create("TENANT", "other", "orders-lake", false)
	create("TENANT", "orders", "other-lake", false)

	about := func(id string) m {
		return m{"ChannelARN": arnPrefix + "channel/" + id, "ResourceARN": arnPrefix + "channel/" + id}
	}
	for _, op := range []string{"DescribeChannel", "UpdateChannel", "DeleteChannel", "TagResource", "UntagResource", "ListTagsForResource"} {
		check("TENANT", op, about("of-other"), false)
		check("ONE", op, about("of-orders"), false)
		check("OTHER", op, about("of-orders"), false)
		check("EXACT", op, about("of-orders"), false)
		check("TENANT", op, about("deleted"), true)
	}
	for user, own := range map[string]string{"TENANT": "of-orders", "ONE": "of-other"} {
		check(user, "DescribeChannel", about(own), true)
		if a := e.as(user).call("ListChannels", m{"MaxResults": 1}); !strings.Contains(string(a.raw), own) || a.body["NextToken"] != nil {
			t.Errorf("%s must list exactly one channel: %s", user, a.raw)
		}
	}
	check("OTHER", "ListChannels", m{}, false)

	setPolicy := func(effect, action string) {
		e.broker.editStream(e.broker.streamID("other"), func(s *pb.Stream) {
			s.Policy = fmt.Sprintf(`{"Statement":{"Effect":%q,"Principal":"*","Action":%q,"Resource":"*"}}`, effect, action)
		})
		e.ok("ListStreams", m{}) // waits for the metadata
	}
	setPolicy("Allow", "*")
	create("TENANT", "other", "orders-lake", false)
	check("TENANT", "DescribeChannel", about("of-other"), false)
	setPolicy("Deny", "kinesis:AssociateStreamsWithChannel")
	create("ADMIN", "other", "orders-lake", false)

	e.g.service.Audit.Close(time.Minute)
	if text := log.String(); !strings.Contains(text, `"channel/of-other"`) || strings.Contains(text, "stream/orders stream/orders") {
		t.Error(text)
	}
}
