package operation

import (
	"cmp"
	"log/slog"
	"net/http"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"shardstream/gateway/access/credentials"
	"shardstream/gateway/access/policy"
	"shardstream/gateway/access/sigv4"
	"shardstream/gateway/kinesis"
	"shardstream/gateway/transport"
	"shardstream/metadata"
	pb "shardstream/proto/shardstream/v1"
	"shardstream/stream"
)

// A caller's rights come from its access key's lists, and from the policies of
// the streams, consumers and queues that the request names.
//   - A Deny in a resource's policy wins. But a key without lists can always
//     delete the policy, so that nobody can lock the operator out.
//   - A key of the cluster's account needs permission from its lists or from
//     the policy.
//   - A key of another account needs permission from both.
//   - A list of streams covers their queues and channels. So does a Deny in
//     a stream's policy, which also covers its consumers. An Allow does not.
//   - Only a key's own actions can let it change a policy.
//
// The gateway checks every resource that a request names, even if the operation
// ignores it: by name, by ARN, in an iterator or in a page token. A request
// that omits a required resource needs rights to all resources.

// ofAccount lists the operations that apply to the account instead of a stream.
var ofAccount = map[kinesis.Op]bool{
	kinesis.ListStreams: true, kinesis.DescribeLimits: true,
	kinesis.DescribeAccountSettings: true, kinesis.UpdateAccountSettings: true,
}

// mention is a stream, a consumer, a queue or a channel that a request names.
type mention struct {
	Address
	id       uint64          // the stream id from an iterator or page token, otherwise 0
	consumer *pb.ConsumerRef // nil if the request names the stream itself
	// queue is a queue's id. Address is then that of the queue's stream, and has no name if the queue
	// does not exist.
	queue   string
	channel string // a channel's id; Address is as for a queue
	// association is set if the request gives the stream a queue or a channel. It is the action that this needs.
	association kinesis.Op
}

// anyQueue stands for the id of the queue in a CreateQueue.
const anyQueue = "*"

// isUnknown reports whether the mention is of a queue or a channel that does not exist.
func (n mention) isUnknown() bool { return n.Name == "" && (n.queue != "" || n.channel != "") }

// stream returns the stream, or the stream of the consumer, the queue or the channel. It returns nil
// if there is none.
func (n mention) stream(m *metadata.View) *metadata.Stream {
	if n.id != 0 {
		return m.ByID[n.id]
	}
	v, _ := n.Find(m)
	return v
}

// policy returns the resource's policy, or "" if the resource has none or does
// not exist.
func (n mention) policy(m *metadata.View) string {
	if n.queue != "" {
		if q, ok := (QueueAddress{ID: n.queue, Account: n.Account}).Find(m); ok {
			return q.Ledger.Policy
		}
		return ""
	}
	v := n.stream(m)
	switch {
	case v == nil || n.channel != "":
		return ""
	case n.consumer == nil:
		return v.Policy
	}
	return v.Consumer(n.consumer).GetPolicy()
}

// resource converts the mention to the form that an access key's lists match.
func (n mention) resource(region, ours string) credentials.Resource {
	if n.Name == "" && !n.isUnknown() {
		return credentials.Resource{ARN: "*", Stream: "*"}
	}
	account := n.Account
	if account == "" {
		account = ours
	}
	r := credentials.Resource{Name: n.Name, Stream: stream.ARN("kinesis", region, account, "stream/"+n.Name)}
	r.ARN = r.Stream
	if n.queue != "" {
		r.ARN = QueueAddress{ID: n.queue, Account: account}.ARN(region)
	}
	if n.channel != "" {
		r.ARN = ChannelARN(region, account, n.channel)
	}
	if n.consumer != nil {
		r.ARN += "/consumer/" + n.consumer.Name
		if n.consumer.CreatedS != 0 {
			r.ARN += ":" + strconv.FormatInt(n.consumer.CreatedS, 10)
		}
	}
	return r
}

// AuthorizeStream refuses the call unless the caller has rights to the named
// stream.
func (c *Call) AuthorizeStream(name, arn string) *kinesis.Error {
	c.streamName, c.streamARN = name, arn
	if c.who == nil {
		return nil
	}
	m, failure := c.Cached()
	if failure != nil {
		return failure
	}
	var all [2]mention
	return c.authorizeAll(m, appendStreams(all[:0], name, arn))
}

// permit authorizes a call by its decoded input. failure is the decoder's
// error, if any. A denial takes precedence over a type error in the input.
func (c *Call) permit(in any, failure *kinesis.Error) *kinesis.Error {
	if c.who == nil || failure != nil && !failure.CapitalM {
		return failure // a malformed body takes precedence over a denial
	}
	m, unready := c.Cached()
	if unready != nil {
		return unready
	}
	all := c.mentions(m, in)
	if slices.ContainsFunc(all, mention.isUnknown) {
		// The resource may be newer than the cached metadata, and the operation would then find it.
		if m, unready = c.Linearizable(); unready != nil {
			return unready
		}
		all = c.mentions(m, in)
	}
	if denied := c.authorizeAll(m, all); denied != nil {
		return denied
	}
	return failure
}

// authorizeAll authorizes the call for all mentions. It checks again with up-to-date metadata if m
// is not enough.
func (c *Call) authorizeAll(m *metadata.View, all []mention) *kinesis.Error {
	if len(all) == 0 {
		all = []mention{{}}
	}
	_, deletes := creators[c.Op]
	again := deletes || c.Op == kinesis.PutResourcePolicy || c.Op == kinesis.DeleteResourcePolicy // these can end a new Deny for good
	for _, n := range all {
		if denied := c.authorize(m, n); denied != nil {
			return denied
		}
		// The operation would find a stream that is newer than m. An undeleted stream has a policy at once.
		again = again || n.Name != "" && c.Op != kinesis.CreateStream && n.stream(m) == nil
	}
	if !again {
		return nil
	}
	m, failure := c.Linearizable()
	for _, n := range all {
		if failure == nil {
			failure = c.authorize(m, n)
		}
		if failure == nil && deletes {
			failure = c.keepDenies(m, n)
		}
	}
	return failure
}

// authorizeOp is like authorize for another operation of the same caller.
func (c *Call) authorizeOp(op kinesis.Op, m *metadata.View, n mention) *kinesis.Error {
	other := *c
	other.Op = op
	return other.authorize(m, n)
}

func (c *Call) authorize(m *metadata.View, n mention) *kinesis.Error {
	ours, text, inherited := m.Cluster.AccountId, n.policy(m), n.inheritedPolicy(m)
	if (text == "" && inherited == "" || c.Op == kinesis.DeleteResourcePolicy) && c.who.IsFree(ours) {
		return nil
	}
	about := n.resource(c.Region(), ours)
	about.Account = ofAccount[c.Op]
	user, account := c.who.Principal(ours)
	action := "kinesis:" + string(cmp.Or(n.association, c.Op))
	request := policy.Request{Principal: user, Account: account, Action: action, Resource: about.ARN, Reads: handsOutRecords[c.Op]}
	decision := policy.None
	if text != "" {
		decision = c.policies.of(text).Evaluate(request)
	}
	if request.Stream = about.Stream; inherited != "" && c.policies.of(inherited).Evaluate(request) == policy.Deny {
		decision = policy.Deny
	}
	own, same := c.who.Allows(action, about), account == ours
	if c.Op == kinesis.ListQueues || c.Op == kinesis.ListChannels || n.isUnknown() {
		// These lists filter their answers by mayList. A deleted queue or channel has no stream, and its
		// clients must learn that it is gone. Nobody can guess a future id.
		own = c.who.AllowsAction(action)
	}
	switch {
	case n.association == kinesis.AssociateStreamsWithQueue && (!own || decision == policy.Deny):
		return kinesis.AssociationDenied(user, about.ARN)
	case decision == policy.Deny:
		return kinesis.AccessForbidden(user, cmp.Or(n.association, c.Op), about.ARN)
	case n.association != "" && !own:
		return kinesis.AccessDenied(user, n.association, about.ARN)
	case policy.IsPolicyChange(action) && c.who.LacksFullName(action):
		return kinesis.FullNameNeeded(user, c.Op, about.ARN)
	case policy.IsPolicyChange(action) && !c.who.AllowsAction(action):
		return kinesis.AccessDenied(user, c.Op, about.ARN)
	case same && (own || decision == policy.Allow):
		return nil
	case same || !own:
		return kinesis.AccessDenied(user, c.Op, about.ARN)
	case decision == policy.None:
		return kinesis.AccessNotShared(user, c.Op, about.ARN)
	}
	return nil
}

// Reauthorize refuses a long poll whose caller has lost its access key or its right to the queue
// since the call began.
func (c *Call) Reauthorize(q Queue) *kinesis.Error {
	return c.reauthorize(q.Metadata, mention{Address: Address{Name: q.Source.Name, Account: q.Account}, queue: q.ID})
}

// ReauthorizeConsumer is like Reauthorize, for a subscription.
func (c *Call) ReauthorizeConsumer(t Target, consumer *pb.ConsumerRef) *kinesis.Error {
	return c.reauthorize(t.Metadata, mention{Address: Address{Name: t.Stream.Name, Account: t.Account}, consumer: consumer})
}

func (c *Call) reauthorize(m *metadata.View, n mention) *kinesis.Error {
	if c.who == nil {
		return nil
	}
	who := c.Config.Credentials().Find([]byte(c.who.AccessKey))
	if who == nil || who.Secret.Key != c.who.Secret.Key {
		return kinesis.UnrecognizedClient()
	}
	now := c.Clock.Now()
	if refusal := who.Secret.Admit([]byte(c.who.Secret.Token), now); refusal != nil {
		return refusals[refusal.Reason](refusal, now)
	}
	if who == c.who && m == c.reauthorized {
		return nil
	}
	c.who, c.reauthorized = who, nil
	denied := c.authorize(m, n)
	if denied == nil {
		c.reauthorized = m
	}
	return denied
}

// MayList reports whether the caller's list of streams covers a queue.
func (c *Call) MayList(q Queue) bool {
	return c.mayList(mention{Address: Address{Name: q.Source.Name}, queue: q.ID}, q.Account)
}

func (c *Call) mayList(n mention, account string) bool {
	return c.who == nil || c.who.Allows("kinesis:"+string(c.Op), n.resource(c.Region(), account))
}

// mentions returns the resources that a decoded input names. in is nil if a
// member has the wrong type; mentions then decodes only the members that name
// resources.
func (c *Call) mentions(m *metadata.View, in any) (all []mention) {
	if in == nil {
		for _, op := range []kinesis.Op{kinesis.DescribeStreamSummary, kinesis.DescribeStreamConsumer, kinesis.GetResourcePolicy, kinesis.DescribeQueue, kinesis.DescribeChannel} {
			if in, failure := kinesis.Decode(op, c.Format, c.Body); failure == nil {
				all = append(all, c.mentions(m, in)...)
			}
		}
		return all
	}
	v := reflect.ValueOf(in).Elem()
	all = appendStreams(all, member(v, "StreamName"), member(v, "StreamARN"))
	if arn := cmp.Or(member(v, "ResourceARN"), member(v, "QueueARN"), member(v, "ChannelARN")); arn != "" {
		all = append(all, resourceMention(m, arn))
	}
	if in, ok := in.(*kinesis.CreateQueueInput); ok && len(in.StreamConfigurationList) > 0 {
		// The operation refuses more than one stream.
		if a, ok := ParseARN(Deref(in.StreamConfigurationList[0].StreamARN)); ok {
			all = append(all, mention{Address: a, queue: anyQueue}, mention{Address: a, association: kinesis.AssociateStreamsWithQueue})
		}
	}
	if in, ok := in.(*kinesis.CreateChannelInput); ok && len(in.StreamConfigurationList) > 0 {
		if a, ok := ParseARN(Deref(in.StreamConfigurationList[0].StreamARN)); ok {
			all = append(all, mention{Address: a}, mention{Address: a, association: kinesis.AssociateStreamsWithChannel})
		}
	}
	if arn := member(v, "ConsumerARN"); arn != "" {
		n := mentionOf(arn)
		if len(all) > 0 && all[0].Address == n.Address {
			all = all[:0] // the consumer is more specific than its own stream
		}
		all = append(all, n)
	} else if name := member(v, "ConsumerName"); name != "" && c.Op != kinesis.RegisterStreamConsumer && len(all) > 0 {
		// ConsumerName refers to a consumer of the stream in StreamARN.
		n := &all[0]
		n.consumer = &pb.ConsumerRef{Name: name}
		if stream, _ := n.Find(m); stream != nil {
			if known := stream.Consumer(n.consumer); known != nil {
				n.consumer.CreatedS = known.CreatedMs / 1000
			}
		}
	}
	if text := member(v, "ShardIterator"); text != "" {
		n := mention{}
		if i, failure := c.unsealIterator(m, text); failure == nil {
			n = mention{Address: Address{Name: i.Name}, id: uint64(i.Shard.Stream)}
		}
		all = append(all, n)
	}
	if text := member(v, "NextToken"); text != "" && c.Op == kinesis.ListShards {
		var t streamToken
		_, failure := c.unsealToken(m, TokenShards, text, &t)
		n := mention{}
		if failure == nil {
			n = mention{Address: Address{Name: t.Name}, id: t.Stream}
		}
		all = append(all, n)
	}
	return all
}

// member returns a string member of an input, "" if there is none.
func member(v reflect.Value, name string) string {
	f := v.FieldByName(name)
	if f.Kind() == reflect.Pointer {
		f = f.Elem()
	}
	if f.Kind() != reflect.String {
		return ""
	}
	return f.String()
}

// appendStreams appends the streams that name and arn refer to. If both have
// the same name, it appends one mention.
func appendStreams(dst []mention, name, arn string) []mention {
	if name != "" {
		dst = append(dst, mention{Address: Address{Name: name}})
	}
	if arn == "" {
		return dst
	}
	n := mentionOf(arn)
	if name != "" && n.Name == name {
		dst = dst[:len(dst)-1] // prefer the ARN, which includes the account
	}
	return append(dst, n)
}

// mentionOf parses the ARN of a stream or a consumer. For a malformed ARN it
// returns the zero mention, which requires rights to all resources.
func mentionOf(arn string) mention {
	if a, ref, ok := ParseConsumerARN(arn); ok {
		return mention{Address: a, consumer: ref}
	}
	a, ok := ParseARN(arn)
	if !ok || strings.Contains(a.Name, "/") {
		return mention{}
	}
	return mention{Address: a}
}

// resourceMention is like mentionOf, but also accepts the ARN of a queue or a channel.
func resourceMention(m *metadata.View, arn string) mention {
	if id, account, ok := CutARN(arn, "channel/"); ok {
		n := mention{Address: Address{Account: account}, channel: id}
		if v, _ := m.Channel(id); v != nil && account == m.Cluster.GetAccountId() {
			n.Name = v.Name
		}
		return n
	}
	a, ok := ParseQueueARN(arn)
	if !ok {
		return mentionOf(arn)
	}
	n := mention{Address: Address{Account: a.Account}, queue: a.ID}
	if q, ok := a.Find(m); ok {
		n.Name = q.Source.Name
	}
	return n
}

// policyCache caches parsed policies by their text. It empties itself at
// maxPolicies entries, so that replaced policies do not accumulate.
type policyCache struct {
	damaged func(text string, err error)

	mu   sync.Mutex // protects docs
	docs map[string]*policy.Document
}

const maxPolicies = 10_000

// locked replaces a policy that does not parse. That policy may contain a Deny,
// so locked denies everything except the calls that repair a policy.
var locked = func() *policy.Document {
	d, err := policy.Parse(`{"Statement":{"Effect":"Deny","Principal":"*","Resource":"*",
		"NotAction":["kinesis:GetResourcePolicy","kinesis:PutResourcePolicy","kinesis:DeleteResourcePolicy"]}}`)
	if err != nil {
		panic(err)
	}
	return d
}()

func (p *policyCache) of(text string) *policy.Document {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.docs[text]
	if d == nil {
		var err error
		if d, err = policy.Parse(text); err != nil {
			d = locked
			p.damaged(text, err)
		}
		if len(p.docs) >= maxPolicies || p.docs == nil {
			p.docs = make(map[string]*policy.Document)
		}
		p.docs[text] = d
	}
	return d
}

// sessionToken matches the session token in a canonical request's headers or
// query, so that logs can omit it.
var sessionToken = regexp.MustCompile(`(?im)(^x-amz-security-token:|[&\n]x-amz-security-token=)[^&\n]*`)

// authenticate verifies the request's signature and sets c.who. Without
// Config.Credentials it accepts every request.
func (c *Call) authenticate() *kinesis.Error {
	if c.Config.Credentials == nil {
		return nil
	}
	set, now := c.Config.Credentials(), c.Clock.Now()
	scope := sigv4.Scope{Service: c.api.signingService(), Region: c.Config.SigningRegion}
	r := sigv4.Request{Method: c.Method, Path: c.Path, Query: c.Query, Fields: c.Header, Body: c.Body, BodyHash: c.DroppedHash}
	refusal := scope.Verify(&r, func(accessKey []byte) *sigv4.Secret {
		if c.who = set.Find(accessKey); c.who == nil {
			return nil
		}
		return &c.who.Secret
	}, now)
	if refusal == nil {
		c.Prove(c.who.AccessKey)
		return nil
	}
	if refusal.Reason == sigv4.Missing && c.ForSite {
		return c.resumeSession()
	}
	if refusal.Reason == sigv4.Mismatch && refusal.Canonical != "" && c.Log.Enabled(c.Client, slog.LevelDebug) {
		c.Log.Debug("signature does not match", "request", c.RequestID(), "access_key", c.who.AccessKey,
			"canonical", sessionToken.ReplaceAllString(refusal.Canonical, "$1(not shown)"), "to_sign", refusal.ToSign)
	}
	c.who = nil
	return refusals[refusal.Reason](refusal, now)
}

// Screen implements transport.Config.Screen. It needs Config.Credentials.
func (s *Service) Screen(c *transport.Request) string {
	var who *credentials.Credential
	if c.ForSite {
		if who = s.sessionOf(c); who != nil {
			return who.AccessKey
		}
	}
	scope := sigv4.Scope{Service: s.apiOf(c).signingService(), Region: s.Config.SigningRegion}
	if !scope.Plausible(&sigv4.Request{Query: c.Query, Fields: c.Header}, func(accessKey []byte) *sigv4.Secret {
		if who = s.Config.Credentials().Find(accessKey); who == nil {
			return nil
		}
		return &who.Secret
	}, s.Clock.Now()) {
		return ""
	}
	return who.AccessKey
}

// refusals maps each reason for refusing a signature to AWS's error.
var refusals = map[sigv4.Reason]func(*sigv4.Refusal, time.Time) *kinesis.Error{
	sigv4.Missing:    func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.MissingAuthenticationToken() },
	sigv4.Double:     func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.DoubleAuthentication() },
	sigv4.Incomplete: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return incomplete(r) },
	sigv4.BadDate:    func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return kinesis.BadSignatureDate(r.Value) },
	sigv4.BadExpires: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.BadExpires() },
	sigv4.Expired: func(r *sigv4.Refusal, now time.Time) *kinesis.Error {
		return kinesis.SignatureExpired(r.Time, now, r.Life)
	},
	sigv4.NotYetCurrent: func(r *sigv4.Refusal, now time.Time) *kinesis.Error {
		return kinesis.SignatureNotYetCurrent(r.Time, now)
	},
	sigv4.HostNotSigned:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.HostNotSigned() },
	sigv4.TargetNotSigned: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.TargetNotSigned() },
	sigv4.UnknownAlgorithm: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error {
		return kinesis.UnsupportedAlgorithm(r.Value)
	},
	sigv4.BadCredential: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error { return kinesis.MalformedCredential(r.Value) },
	sigv4.WrongScope: func(r *sigv4.Refusal, _ time.Time) *kinesis.Error {
		return kinesis.WrongScope(kinesis.ScopeFaults(r.Scope), r.Service, r.Time.Format("20060102T150405Z"))
	},
	sigv4.UnknownKey: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.UnrecognizedClient() },
	sigv4.Mismatch:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.SignatureMismatch() },
	sigv4.BadToken:   func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.UnrecognizedClient() },
	sigv4.KeyExpired: func(*sigv4.Refusal, time.Time) *kinesis.Error { return kinesis.ExpiredToken() },
}

func incomplete(r *sigv4.Refusal) *kinesis.Error {
	if r.Header != "" {
		return kinesis.IncompleteHeader(kinesis.HeaderParts{
			Credential: !r.Lacks.Credential, Signature: !r.Lacks.Signature, SignedHeaders: !r.Lacks.SignedHeaders, Date: !r.Lacks.Date,
		}, r.Header)
	}
	lacks := map[string]bool{
		"X-Amz-Algorithm": r.Lacks.Algorithm, "X-Amz-Credential": r.Lacks.Credential, "X-Amz-Signature": r.Lacks.Signature,
		"X-Amz-SignedHeaders": r.Lacks.SignedHeaders, "X-Amz-Date": r.Lacks.Date,
	}
	return kinesis.IncompleteQuery(func(name string) bool { return !lacks[name] })
}

// asXML formats an error for a request with an unknown content type.
func asXML(e *kinesis.Error) transport.Reply {
	text := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(e.Message)
	return transport.Reply{Status: http.StatusForbidden, Body: []byte("<" + e.Code + ">\n  <Message>" + text + "</Message>\n</" + e.Code + ">\n")}
}
