package model

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/gateway/console/search"
	"shardstream/test/harness/history"
	"shardstream/test/harness/proctest"
)

// key is the model of an access key. A nil list allows everything.
type key struct {
	name             string
	streams, actions []string
	empty            string // how the file spells an empty list
}

// policy is the model of a stream's policy, which allows or denies reads to one user, or to "*".
type policy struct{ effect, user string }

var (
	readActions = []string{"Get*", "SubscribeToShard", "ReceiveQueueRecords"}
	// actionLists are those that operators write. None names an operation on policies in full.
	actionLists = [][]string{nil, readActions, append([]string{"Delete*"}, readActions...), {"Put*", "ListShards"}}
	emptyLists  = []string{" []", "\n    # - was-here", "\n    # - was-here", " ~"}
)

func (k *key) String() string {
	describe := func(list []string) any {
		if list == nil {
			return "all"
		}
		return list
	}
	return fmt.Sprintf("key %s has streams %v and actions %v", k.name, describe(k.streams), describe(k.actions))
}

func (k *key) covers(s *stream) bool { return k.streams == nil || slices.Contains(k.streams, s.name) }

// listsAllowReads reports whether the key may read a stream without a policy.
func (k *key) listsAllowReads(s *stream) bool {
	return k.covers(s) && (k.actions == nil || slices.Contains(k.actions, "Get*"))
}

func (p *policy) has(effect string, k *key) bool {
	return p != nil && p.effect == effect && (p.user == "*" || p.user == k.name)
}

// keys edits the credentials file and the streams' policies. After each step, each key tries each way
// to each stream's records.
func keys(w *world) {
	ctx, policies := w.t.Context(), newTable[policy](w)
	all := []*key{{name: "reader", actions: actionLists[2]}, {name: "writer", actions: actionLists[3]}, {name: "other", streams: []string{"elsewhere"}}}
	w.GatewayFlags = append(w.GatewayFlags, "--auth", "sigv4", "--credentials", w.Path("keys.yaml"))
	w.writeKeys(all)

	edit := func(change func(*key)) func() {
		return func() {
			k := pick(w, all)
			change(k)
			w.note("%v", k)
			witness := w.client(w.writeKeys(all))
			w.await(func() error {
				_, err := witness.ListStreams(ctx, &kinesis.ListStreamsInput{})
				return err
			})
		}
	}
	w.offer("change a key's rights", 1.5, func() bool { return len(w.live()) > 0 }, edit(func(k *key) {
		k.streams, k.actions = pick(w, [][]string{nil, {pick(w, w.live()).name}}), pick(w, actionLists)
	}))
	w.offer("mistake: empty a key's list", 1, always, edit(func(k *key) {
		*pick(w, []*[]string{&k.streams, &k.actions}), k.empty = []string{}, pick(w, emptyLists)
		w.note("as %q", k.empty)
	}))

	w.offerOn("store a policy", 2, anyStream, func(s *stream) {
		p := &policy{pick(w, []string{"Deny", "Deny", "Allow"}), pick(w, all).name}
		w.note("%s %s", p.effect, p.user)
		w.must(w.putPolicy(w.api, s, p))
		policies[s.name] = p
	})
	// Only a key with unrestricted actions may change a policy. If another key succeeds, the model
	// keeps the previous policy, and the promise fails if anybody has gained a right.
	w.offerOn("mistake: a key opens a stream to all", 1.5, anyStream, func(s *stream) {
		k, p := pick(w, all), &policy{"Allow", "*"}
		err := w.putPolicy(w.client(k.name), s, p)
		if w.note("%s: %s", k.name, proctest.Code(err)); err == nil && k.actions == nil && k.covers(s) {
			policies[s.name] = p
		}
	})
	w.offerOn("mistake: a key deletes a policy", 1.5, func(s *stream) bool { return policies[s.name] != nil }, func(s *stream) {
		k := pick(w, all)
		_, err := w.client(k.name).DeleteResourcePolicy(ctx, &kinesis.DeleteResourcePolicyInput{ResourceARN: s.arn()})
		if w.note("%s: %s", k.name, proctest.Code(err)); err == nil && (k.actions == nil && k.covers(s) || policies[s.name].effect == "Allow") {
			delete(policies, s.name)
		}
	})

	w.guarantee("a key reads exactly what it may", func() {
		for _, s := range w.live() {
			shard := w.openShards(s)[0].ShardId
			latest, err := w.api.GetShardIterator(ctx, &kinesis.GetShardIteratorInput{StreamName: &s.name, ShardId: shard, ShardIteratorType: types.ShardIteratorTypeLatest})
			w.must(err)
			for _, k := range all {
				client, p := w.client(k.name), policies[s.name]
				expect := func(may bool, way string, call func() error) {
					w.await(func() error {
						err := call()
						if denied := proctest.Code(err) == "AccessDeniedException"; err != nil && !denied {
							return err
						} else if may == denied {
							w.failf("%s on %s: allowed is %v, want %v; %v; policy %v", way, s.name, !denied, may, k, p)
						}
						return nil
					})
				}
				may := !p.has("Deny", k) && (k.listsAllowReads(s) || p.has("Allow", k))
				expect(may, "GetRecords", func() error {
					_, err := client.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: latest.ShardIterator})
					return err
				})
				if !may {
					expect(false, "a search", func() error {
						_, err := w.searchStep(k.name, s, search.Request{})
						return err
					})
					expect(false, "SubscribeToShard", func() error {
						_, err := w.subscribe(client, s, history.Place{ShardID: *shard}, 0)
						return err
					})
				}
				if s.isMirror() && (k.actions != nil || !k.covers(s)) {
					expect(false, "a promotion", func() error { return w.callAPI(k.name, s, "mirror/promote", members{"force": true}, new(any)) })
				}
				if q := w.queues[s.name]; q != nil && (!may || !k.listsAllowReads(s)) { // an Allow does not cover a queue
					expect(false, "ReceiveQueueRecords", func() error {
						_, err := client.ReceiveQueueRecords(ctx, &kinesis.ReceiveQueueRecordsInput{QueueARN: &q.arn, WaitTimeSeconds: new(int32(1))})
						return err
					})
				}
			}
			w.meet("keys", s, values(s.records)...)
		}
	})
}

// writeKeys replaces the credentials file. It returns a new key, which works once the gateway uses the file.
func (w *world) writeKeys(all []*key) (witness string) {
	witness = w.newName("witness")
	text := "keys:"
	for _, k := range append([]*key{{name: admin}, {name: sourceKey}, {name: witness}}, all...) {
		secret := k.name
		if k.name == sourceKey {
			secret = "s" // as in proctest.SourceRoles
		}
		text += fmt.Sprintf("\n  - access-key: %s\n    secret-key: %s", k.name, secret)
		for i, list := range [][]string{k.streams, k.actions} {
			member := "\n    " + []string{"streams:", "actions:"}[i]
			if len(list) > 0 {
				text += member + " [" + strings.Join(list, ", ") + "]"
			} else if list != nil {
				text += member + k.empty
			}
		}
	}
	w.must(w.WriteFile("keys.yaml", text+"\n...\n")) // the marker confirms removed fields
	return witness
}

func (w *world) putPolicy(client *kinesis.Client, s *stream, p *policy) error {
	statement := members{"Effect": p.effect, "Principal": "*", "Action": []string{"kinesis:GetRecords", "kinesis:GetShardIterator"}, "Resource": s.arn()}
	if p.user != "*" {
		statement["Principal"] = members{"AWS": "arn:aws:iam::000000000000:user/" + p.user}
	}
	if p.effect == "Deny" {
		statement["Action"] = []string{"kinesis:Get*", "kinesis:SubscribeToShard"}
		statement["Resource"] = []string{*s.arn(), *s.arn() + "/consumer/*"}
	}
	text, err := json.Marshal(members{"Statement": []members{statement}})
	w.must(err)
	_, err = client.PutResourcePolicy(w.t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: s.arn(), Policy: new(string(text))})
	return err
}
