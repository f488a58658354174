package gateway

import (
	"net/http"
	"strings"
	"testing"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/delivery/deliveryroles"
	pb "shardstream/proto/shardstream/v1"
)

// in returns a copy of e that signs with an access key for a service and a region.
func (e *env) in(accessKey, service, region string) *env {
	o := *e
	o.sign = func(r *http.Request) {
		e.signWith(r, signing{access: accessKey, secret: "s", at: e.clock.now(), service: service, region: region})
	}
	return &o
}

func TestARNsHaveTheirRegionsPartition(t *testing.T) {
	e := newAuthorizingEnv(t)
	china := e.in("ADMIN", "kinesis", "cn-north-1")
	const arn = "arn:aws-cn:kinesis:cn-north-1:123456789012:stream/orders"
	if got := china.ok("DescribeStreamSummary", m{"StreamARN": arn})["StreamDescriptionSummary"].(m)["StreamARN"]; got != arn {
		t.Errorf("the stream is %s", got)
	}
	consumer := china.ok("DescribeStreamConsumer", m{"ConsumerARN": consumerOne})["ConsumerDescription"].(m)["ConsumerARN"].(string)
	if !strings.HasPrefix(consumer, arn+"/consumer/one:") {
		t.Errorf("the consumer is %s", consumer)
	}
	sts := e.in("WRITER", "sts", "us-gov-west-1")
	a := sts.do(sts.request("", "application/x-www-form-urlencoded", []byte("Action=GetCallerIdentity&Version=2011-06-15")))
	if !strings.Contains(string(a.raw), "<Arn>arn:aws-us-gov:iam::123456789012:user/writer</Arn>") {
		t.Errorf("STS answers %s", a.raw)
	}
}

// A caller chooses its region, so no choice may escape a Deny.
func TestDenyHoldsInEveryPartition(t *testing.T) {
	e := newSignedEnv(t)
	id := e.create("orders", 1)
	for _, partition := range []string{"aws", "aws-cn"} {
		for _, resource := range []string{":kinesis:*", ":kinesis:eu-west-1:123456789012:stream/orders"} {
			e.broker.editStream(id, func(s *pb.Stream) {
				s.Policy = `{"Statement":{"Effect":"Deny","Action":"kinesis:PutRecord","Principal":{"AWS":"arn:` + partition +
					`:iam::123456789012:user/writer"},"Resource":"arn:` + partition + resource + `"}}`
			})
			for _, region := range []string{"eu-west-1", "cn-north-1", "us-gov-west-1"} {
				a := e.in("WRITER", "kinesis", region).call("PutRecord", m{"StreamName": "orders", "PartitionKey": "k", "Data": []byte("x")})
				if a.body["__type"] != "AccessDeniedException" {
					t.Errorf("a Deny of arn:%s%s, in %s: %d %s", partition, resource, region, a.status, a.raw)
				}
			}
		}
	}
}

// Two entries of the roles file that differ in their partition are two roles, with their own keys and buckets.
func TestRolesOfOtherPartitions(t *testing.T) {
	const global, china = "arn:aws:iam::123456789012:role/", "arn:aws-cn:iam::123456789012:role/"
	keys, err := credentials.Parse([]byte(`
keys:
  - {access-key: ADMIN, secret-key: s}
  - {access-key: GLOBAL, secret-key: s, roles: [both, one]}
  - {access-key: CHINA, secret-key: s, roles: ["` + china + `*"]}`))
	must(t, err)
	text := "roles:"
	for _, arn := range []string{global + "both", china + "both", global + "one"} {
		text += "\n  - {arn: '" + arn + "', endpoint: 'file:///none', buckets: [other]}"
	}
	file, err := deliveryroles.Parse(t.Context(), []byte(text), "")
	must(t, err)
	type use struct{ key, role string }
	for set, uses := range map[*deliveryroles.Set]map[use]bool{
		file: {
			{"GLOBAL", global + "both"}: true, {"GLOBAL", china + "both"}: false, {"GLOBAL", china + "one"}: true,
			{"CHINA", global + "both"}: false, {"CHINA", china + "both"}: true, {"CHINA", china + "one"}: false,
		},
		deliveryroles.Directory(t.TempDir()): {{"GLOBAL", china + "one"}: true, {"CHINA", china + "one"}: true, {"GLOBAL", china + "two"}: false},
	} {
		e := newEnv(t, func(c *Config, f *fakeBroker) {
			c.Credentials, f.destinations = func() *credentials.Set { return keys }, func() *deliveryroles.Set { return set }
		})
		e.sign = e.signAs("ADMIN")
		e.create("orders", 1)
		for u, allowed := range uses {
			// No role may use this bucket, so an allowed call ends there.
			a := e.as(u.key).call("CreateChannel", m{
				"ChannelName": "new", "ServiceExecutionRoleARN": u.role,
				"StreamConfigurationList":    []m{{"StreamARN": arnPrefix + "stream/orders", "RecordConfiguration": m{"RecordFormatType": "JSON"}}},
				"S3DestinationConfiguration": m{"StorageConfiguration": m{"BucketARN": "arn:aws:s3:::.lake", "ExpectedBucketOwner": "123456789012", "CompressionType": "NONE"}},
			})
			if want := map[bool]string{true: "may not use the bucket", false: "iam:PassRole"}[allowed]; !strings.Contains(string(a.raw), want) {
				t.Errorf("%v: got %s, want %q", u, a.raw, want)
			}
		}
	}
}
