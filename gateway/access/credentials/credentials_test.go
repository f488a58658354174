package credentials

import (
	"strings"
	"testing"
	"time"
)

const account = "000000000000"

func ofStream(name string) Resource {
	arn := "arn:aws:kinesis:eu-west-1:" + account + ":stream/" + name
	return Resource{Name: name, ARN: arn, Stream: arn}
}

func consumer(name, of string) Resource {
	r := ofStream(of)
	r.ARN += "/consumer/" + name + ":1795507200"
	return r
}

func TestAllows(t *testing.T) {
	whole := Resource{ARN: "*", Stream: "*", Account: true}
	for _, c := range []struct {
		name, lists, action string
		about               Resource
		want                bool
	}{
		{"no lists", ``, "DeleteStream", ofStream("orders"), true},
		{"no lists, account", ``, "ListStreams", whole, true},
		{"no actions at all", `actions: []`, "PutRecord", ofStream("orders"), false},
		{"no streams at all", `streams: []`, "PutRecord", ofStream("orders"), false},
		{"action", `actions: [PutRecord]`, "PutRecord", ofStream("orders"), true},
		{"action with its service", `actions: ["kinesis:PutRecord"]`, "PutRecord", ofStream("orders"), true},
		{"another action", `actions: [PutRecord]`, "PutRecords", ofStream("orders"), false},
		{"pattern of actions", `actions: [ListShards, "Put*"]`, "PutRecords", ofStream("orders"), true},
		{"pattern that matches a change of the policy", `actions: [Put*, "*Policy"]`, "PutResourcePolicy", ofStream("orders"), false},
		{"pattern that matches its deletion", `actions: [Delete*, "*e*"]`, "DeleteResourcePolicy", ofStream("orders"), false},
		{"change of the policy in full", `actions: [putresourcepolicy]`, "PutResourcePolicy", ofStream("orders"), true},
		{"change of the policy among all", `actions: ["kinesis:*"]`, "PutResourcePolicy", ofStream("orders"), true},
		{"any action", `actions: ["*"]`, "PutRecords", ofStream("orders"), true},
		{"stream", `streams: [orders]`, "PutRecords", ofStream("orders"), true},
		{"another stream", `streams: [orders]`, "PutRecords", ofStream("orders2"), false},
		{"pattern of streams", `streams: [x, "ord*"]`, "PutRecords", ofStream("orders2"), true},
		{"its consumer", `streams: [orders]`, "SubscribeToShard", consumer("c", "orders"), true},
		{"another's consumer", `streams: [orders]`, "SubscribeToShard", consumer("orders", "x"), false},
		{"ARN", `streams: ["arn:aws:kinesis:us-east-1:000000000000:stream/orders"]`, "PutRecord", ofStream("orders"), true},
		{"ARN of another", `streams: ["arn:aws:kinesis:us-east-1:000000000000:stream/orders"]`, "PutRecord", ofStream("orders2"), false},
		{"ARN of another account", `streams: ["arn:aws:kinesis:us-east-1:111111111111:stream/orders"]`, "PutRecord", ofStream("orders"), false},
		{"ARN, its consumer", `streams: ["arn:aws:kinesis:*:*:stream/orders"]`, "SubscribeToShard", consumer("c", "orders"), true},
		{"ARN of a consumer", `streams: ["arn:aws:kinesis:*:*:stream/orders/consumer/c:*"]`, "SubscribeToShard", consumer("c", "orders"), true},
		{"ARN of another consumer", `streams: ["arn:aws:kinesis:*:*:stream/orders/consumer/d:*"]`, "SubscribeToShard", consumer("c", "orders"), false},
		{"a consumer's ARN is not its stream", `streams: ["arn:aws:kinesis:*:*:stream/orders/consumer/c:*"]`, "PutRecord", ofStream("orders"), false},
		{"unknown stream", `streams: [orders]`, "PutRecord", Resource{ARN: "*", Stream: "*"}, false},
		{"account with streams", `streams: ["*"]`, "ListStreams", whole, false},
		{"account with streams and actions", `{streams: [orders], actions: [ListStreams]}`, "ListStreams", whole, true},
		{"both, one wrong", `{streams: [orders], actions: [PutRecord]}`, "PutRecord", ofStream("x"), false},
		{"both, other wrong", `{streams: [orders], actions: [PutRecord]}`, "GetRecords", ofStream("orders"), false},
	} {
		lists := strings.TrimSuffix(strings.TrimPrefix(c.lists, "{"), "}")
		s, err := Parse([]byte("keys: [{access-key: k, secret-key: s, " + lists + "}]"))
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		if got := s.Find([]byte("k")).Allows("kinesis:"+c.action, c.about); got != c.want {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}

func TestParse(t *testing.T) {
	s, err := Parse([]byte(`
keys:
  - access-key: A1
    secret-key: 0123
    session-token: t
    expires: 2027-01-01T00:00:00Z
    user: alice
  - {access-key: A2, secret-key: s, user: "arn:aws:iam::111111111111:role/r"}
  - {access-key: A3, secret-key: s, actions: [PutRecord]}
`))
	if err != nil {
		t.Fatal(err)
	}
	a := s.Find([]byte("A1"))
	if s.Len() != 3 || a.Secret.Key != "0123" || a.Secret.Token != "t" || !a.Secret.Expires.Equal(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)) {
		t.Errorf("%d keys, %+v", s.Len(), a.AccessKey)
	}
	for key, want := range map[string]struct {
		arn, account string
		free         bool
	}{
		"A1": {"arn:aws:iam::000000000000:user/alice", account, true},
		"A2": {"arn:aws:iam::111111111111:role/r", "111111111111", false},
		"A3": {"arn:aws:iam::000000000000:user/A3", account, false},
	} {
		c := s.Find([]byte(key))
		if arn, of := c.Principal(account); arn != want.arn || of != want.account || c.IsLocalAndUnrestricted(account) != want.free {
			t.Errorf("%s: %s of %s, free %v", key, arn, of, c.IsLocalAndUnrestricted(account))
		}
	}
	if s.Find([]byte("A4")) != nil {
		t.Error("Find returns an unknown key")
	}
	if s, err := Parse([]byte("keys: []")); err != nil || s.Len() != 0 {
		t.Errorf("all keys revoked: %v", err)
	}
}

// TestMistakes checks that errors have one line and contain no secrets.
func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"":                              `there is no list "keys"`,
		"key: []":                       "key is not a known field",
		"keys: hunter2":                 "line 1",
		"keys: [hunter2]":               "line 1",
		"keys: [{access-key: a]":        "did not find expected",
		"keys: []\n---\nkeys: []":       "more than one document",
		"keys: [{secret-key: hunter2}]": "key 1: access-key is missing",
		"keys: [{access-key: a}]":       "secret-key of a is missing",
		"keys: [{access-key: a, secret-key: hunter2, tenant: t}]":                             "is not in the list",
		"{tenants: [{name: t}], keys: [{access-key: a, secret-key: hunter2, tenant: t}]}":     "needs a list of streams",
		"keys: [{access-key: a/b, secret-key: hunter2}]":                                      "access-key must be",
		"keys: [{access-key: a, secret-key: hunter2}, {access-key: a, secret-key: hunter2}]":  "key 2: access-key a occurs twice",
		"keys: [{access-key: a, secret-key: hunter2, secret-key: hunter2}]":                   "already defined",
		"keys: [{access-key: a, secret-key: hunter2, secret: x}]":                             "secret is not a known field",
		"keys: [{access-key: a, secret-key: [hunter2]}]":                                      "line 1",
		"keys: [{access-key: a, secret-key: hunter2, expires: soon}]":                         "line 1: expires of a: want a time",
		"keys: [{access-key: a, secret-key: hunter2, user: 'x y'}]":                           `user "x y" of a must be`,
		"keys: [{access-key: a, secret-key: hunter2, user: 'arn:aws:kinesis:x:y'}]":           "is not the ARN of a user",
		"keys: [{access-key: a, secret-key: hunter2, actions: [PutRecrod]}]":                  `action "kinesis:PutRecrod" of a`,
		"keys: [{access-key: a, secret-key: hunter2, actions: ['s3:*']}]":                     `action "s3:*" of a`,
		"keys: [{access-key: a, secret-key: hunter2, actions: PutRecord}]":                    "line 1",
		"keys: [{access-key: a, secret-key: hunter2, leases: ['a b']}]":                       `leases "a b" of a`,
		"keys: [{access-key: a, secret-key: hunter2, leases: [x], actions: [Get*]}]":          "add dynamodb:*",
		"keys: [{access-key: a, secret-key: hunter2, roles: ['a b']}]":                        `role "a b" of a`,
		"keys: [{access-key: a, secret-key: hunter2, roles: [x], actions: [Create*]}]":        "add iam:PassRole",
		"keys: [{access-key: a, secret-key: hunter2, streams: ['a b']}]":                      `stream "a b" of a`,
		"keys: [{access-key: a, secret-key: hunter2, streams: ['arn:aws:kinesis:stream/x']}]": `stream "arn:aws:kinesis:stream/x" of a`,
	} {
		s, err := Parse([]byte(text))
		if err == nil || s != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", text, err)
			continue
		}
		for _, never := range []string{"hunter2", "\n", "credentials."} {
			if strings.Contains(err.Error(), never) {
				t.Errorf("%q: %q is in %v", text, never, err)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("keys: [{access-key: a, secret-key: s, expires: 2027-01-01T00:00:00Z, actions: ['*'], streams: ['*']}]"))
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := Parse(text)
		if (s == nil) != (err != nil) {
			t.Fatalf("%v, %v", s, err)
		}
	})
}
