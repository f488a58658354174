package sites

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/service/kinesis"
	"github.com/aws/aws-sdk-go-v2/service/kinesis/types"

	"shardstream/test/harness/proctest"
	"shardstream/test/harness/testkit"
)

// This file changes the resource policy of orders, and checks who can use that stream after a promotion.

// keys has the operator's key, which the mirrors use too, and those of two applications.
const keys = `keys:
  - {access-key: dev, secret-key: s, user: dev}
  - {access-key: ann, secret-key: s, user: ann}
  - {access-key: bob, secret-key: s, user: bob}
`

const (
	ordersARN = "arn:aws:kinesis:us-east-1:000000000000:stream/" + orders
	userARNs  = "arn:aws:iam::000000000000:user/"
	putFields = `"Action":"kinesis:PutRecord*",`
)

// An attempt is a put or a read with an access key.
type attempt struct {
	key   string
	isPut bool
}

// A denial is a Deny statement, with what the model expects of it.
type denial struct {
	fields   string
	bans     attempt
	locksOut bool // nobody can put
}

// denials has the statements by their Sid.
var denials = map[string]denial{
	"AnnPuts":  {fields: putFields + `"Principal":{"AWS":"` + userARNs + `ann"}`, bans: attempt{"ann", true}},
	"BobReads": {fields: `"Action":"kinesis:GetRecords","Principal":{"AWS":"` + userARNs + `bob"}`, bans: attempt{"bob", false}},
	"AllowList": {
		fields: putFields + `"Principal":"*","Condition":{"StringNotEquals":{"aws:username":["dev","ann"]}}`, bans: attempt{"bob", true},
	},
	"Network":   {fields: `"Action":"kinesis:*","Principal":"*","Condition":{"NotIpAddress":{"aws:SourceIp":"127.0.0.0/8"}}`},
	"Freeze":    {fields: putFields + `"Principal":{"AWS":"000000000000"}`, locksOut: true},
	"Perimeter": {fields: putFields + `"Principal":"*","Condition":{"StringNotEquals":{"aws:SourceVpce":"vpce-1"}}`, locksOut: true},
}

// policyPlaybook switches sites back and forth, and changes the policy before and during each switch.
var policyPlaybook = playbook{
	procedures: [][]step{
		{{changePolicy, atPrimary}, {switchAfterDrill, atSecondary}},
		{{changePolicy, atPrimary}, {switchAfterDrill, atSecondary}, {changePolicy, atSecondary}},
		{{changePolicy, atPrimary}, {failOver, atSecondary}, {changePolicy, atPrimary}, {fence, atSecondary}, {replace, atSecondary}},
	},
	strayActions: []action{changePolicy, changePolicy, protect, applyFix, produce, lose, bringBack},
}

func (s *stream) readPolicy() error {
	if s.Name != orders {
		return nil
	}
	out, err := s.site.Client().GetResourcePolicy(s.site.t.Context(), &kinesis.GetResourcePolicyInput{ResourceARN: new(ordersARN)})
	if err != nil {
		return err
	}
	var document struct{ Statement []struct{ Sid string } }
	err = json.Unmarshal([]byte(*out.Policy), &document)
	s.sids = nil
	for _, statement := range document.Statement {
		s.sids = append(s.sids, statement.Sid)
	}
	return err
}

func (s *stream) isLockedOut() bool {
	return slices.ContainsFunc(s.sids, func(sid string) bool { return denials[sid].locksOut })
}

func (s *stream) followsPolicy() bool {
	return s.source() != nil && !slices.Contains(s.mirror.AcceptedLosses, "policies")
}

// changePolicy gives a stream a random policy, or none, and waits until its mirror has the new statements.
func changePolicy(w *world, s *observedSite) {
	if s.isLost || s.live[orders] == nil || s.isMirror(orders) {
		return
	}
	var sids, statements []string
	isDeleted := oneIn(w.details, 4)
	for _, sid := range slices.Sorted(maps.Keys(denials)) {
		if d := denials[sid]; !isDeleted && oneIn(w.details, 2) && (!d.locksOut || oneIn(w.details, 3)) {
			sids = append(sids, sid)
			statements = append(statements, fmt.Sprintf(`{"Sid":%q,"Effect":"Deny","Resource":%q,%s}`, sid, ordersARN, d.fields))
		}
	}
	w.begin("%s: the policy becomes %v", s.name, sids)
	var err error
	if len(sids) > 0 {
		text := `{"Statement":[` + strings.Join(statements, ",") + `]}`
		_, err = s.Client().PutResourcePolicy(w.t.Context(), &kinesis.PutResourcePolicyInput{ResourceARN: new(ordersARN), Policy: &text})
	} else if len(s.live[orders].sids) > 0 {
		_, err = s.Client().DeleteResourcePolicy(w.t.Context(), &kinesis.DeleteResourcePolicyInput{ResourceARN: new(ordersARN)})
	}
	testkit.Must(w.t, err)
	w.audit(result{})
	s.peer.awaitDenies()
}

// awaitDenies waits until a mirror that follows its source's policy has all statements of that policy.
func (s *observedSite) awaitDenies() {
	mirror := s.live[orders]
	if s.isLost || mirror == nil || !mirror.followsPolicy() {
		return
	}
	await(s.t, func() error {
		err := mirror.readPolicy()
		if slices.ContainsFunc(mirror.source().sids, func(sid string) bool { return !slices.Contains(mirror.sids, sid) }) {
			return fmt.Errorf("the mirror at %s has the statements %v, and its source %v", s.name, mirror.sids, mirror.source().sids)
		}
		return err
	})
}

// switchAfterDrill runs the drill, and then a planned switch or a failover. It accepts the losses that the promotion names.
func switchAfterDrill(w *world, s *observedSite) {
	mirror := s.live[orders]
	if s.isLost || mirror == nil || !mirror.followsPolicy() {
		return
	}
	s.awaitDenies()
	atSource := mirror.source().sids
	hasPassed := w.run(s, "mirror promote --all --dry-run")

	command := plannedPromotion
	if oneIn(w.details, 2) {
		fence(w, s.peer)
	} else {
		lose(w, s.peer)
		command = forcedPromotion
	}
	refusal := w.runAfter("", s, command).Stderr
	override := proctest.LossOverride(refusal)
	if hasPassed && strings.Contains(override, "policies") {
		w.t.Errorf("step %d: the drill has passed, but the promotion stops at the policy", w.step)
	}
	if override != "" {
		w.runAfter(refusal, s, command+" "+override)
	}
	if !s.isMirror(orders) {
		w.auditAccess(mirror, atSource, hasPassed)
	}
}

// auditAccess checks a promoted stream against the statements of its source. Only a drill that has passed promises that it has no
// other bans.
func (w *world) auditAccess(s *stream, atSource []string, hasPassed bool) {
	w.begin("%s: try each key; the source had %v, and the drill has passed: %t", s.site.name, atSource, hasPassed)
	for _, a := range []attempt{{"dev", true}, {"ann", true}, {"ann", false}, {"bob", true}, {"bob", false}} {
		isBanned := slices.ContainsFunc(atSource, func(sid string) bool { return denials[sid].bans == a })
		mustWork := !isBanned && (hasPassed || a.key == "dev")
		if works := w.try(s, a); works && isBanned || !works && mustWork {
			w.t.Errorf("step %d: %+v works: %t, but the source had %v. The promoted stream has %v", w.step, a, works, atSource, s.sids)
		}
	}
	w.audit(result{})
}

// try reports whether the stream allows an attempt.
func (w *world) try(s *stream, a attempt) bool {
	ctx := w.t.Context()
	api := s.site.As(a.key).Client()
	var err error
	if a.isPut {
		w.lastID++
		_, err = api.PutRecord(ctx, &kinesis.PutRecordInput{StreamName: &s.Name, PartitionKey: &a.key, Data: w.lastID.data()})
	} else {
		from, noIterator := s.site.Client().GetShardIterator(ctx, &kinesis.GetShardIteratorInput{
			StreamName: &s.Name, ShardId: new("shardId-000000000000"), ShardIteratorType: types.ShardIteratorTypeLatest,
		})
		testkit.Must(w.t, noIterator)
		_, err = api.GetRecords(ctx, &kinesis.GetRecordsInput{ShardIterator: from.ShardIterator})
	}
	if proctest.Code(err) == "AccessDeniedException" {
		return false
	}
	testkit.Must(w.t, err)
	return true
}
