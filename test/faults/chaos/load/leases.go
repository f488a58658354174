package load

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"shardstream/internal/wait"
	"shardstream/test/faults/chaos/judge"
)

const (
	leaseTable   = "chaos"
	leaseWriters = 4
	leaseReaders = 2 // they still read while all writers wait for a leader that is cut off
	leaseItems   = len(judge.Leases{})
	// checkpointBytes is large, so that the ledger compacts within an episode.
	checkpointBytes = 32 << 10
)

type object = map[string]any

type leaseItem struct {
	LeaseKey struct {
		S int `json:",string"`
	}
	LeaseCounter struct {
		N int64 `json:",string"`
	}
}

type leaseAnswer struct {
	Type    string `json:"__type"`
	Message string
	Item    leaseItem
	Items   []leaseItem
}

// callLeases sends one request, and never repeats it.
func (l *Load) callLeases(ctx context.Context, gateway int, name string, in object) (a leaseAnswer, _ judge.Outcome) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	body, _ := json.Marshal(in) // it has only maps, lists and scalars
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, l.cfg.Endpoints[gateway%len(l.cfg.Endpoints)], bytes.NewReader(body))
	if err != nil {
		return a, judge.Unknown
	}
	r.Header.Set("Content-Type", "application/x-amz-json-1.0")
	r.Header.Set("X-Amz-Target", "DynamoDB_20120810."+name)
	answer, err := l.sendSigned(r, "dynamodb", body)
	if err != nil {
		return a, judge.Unknown
	}
	defer answer.Body.Close()
	if json.NewDecoder(answer.Body).Decode(&a) != nil || answer.StatusCode >= 500 {
		return a, judge.Unknown
	}
	if answer.StatusCode == http.StatusOK {
		return a, judge.Acknowledged
	}
	switch _, code, _ := strings.Cut(a.Type, "#"); code {
	case "ConditionalCheckFailedException", "TransactionCanceledException", "ResourceInUseException":
		return a, judge.Refused
	case "ThrottlingException", "ProvisionedThroughputExceededException":
	default:
		l.rec.complain(name, a.Type+": "+a.Message)
	}
	return a, judge.Unknown
}

func (l *Load) createLeaseTable(ctx context.Context) error {
	for {
		a, outcome := l.callLeases(ctx, 0, "CreateTable", object{
			"TableName": leaseTable, "BillingMode": "PAY_PER_REQUEST",
			"AttributeDefinitions": []object{{"AttributeName": "leaseKey", "AttributeType": "S"}},
			"KeySchema":            []object{{"AttributeName": "leaseKey", "KeyType": "HASH"}},
		})
		if outcome != judge.Unknown {
			return nil
		}
		if err := wait.For(ctx, 100*time.Millisecond); err != nil {
			return fmt.Errorf("creating the lease table: %s %s: %w", a.Type, a.Message, err)
		}
	}
}

// leaseClient stays at one gateway. Its writes expect the versions that it has last seen.
type leaseClient struct {
	*Load
	id     int
	known  judge.Leases
	writes int64
}

func (l *Load) useLeases(ctx context.Context, id int) {
	c := &leaseClient{Load: l, id: id}
	rnd := rand.New(rand.NewPCG(l.cfg.Seed, uint64(7000+id)))
	for wait.For(ctx, l.paced(time.Duration(rnd.IntN(60))*time.Millisecond)) == nil {
		item, choice := rnd.IntN(leaseItems), rnd.IntN(10)
		if id >= leaseWriters {
			choice %= 2
		}
		switch {
		case l.paused.Load():
		case choice == 0:
			c.scan(ctx)
		case choice == 1:
			c.do(ctx, "GetItem", object{"TableName": leaseTable, "Key": leaseKey(item), "ConsistentRead": true}, item)
		case choice == 2:
			c.scan(ctx)
			kind1, in1, w1 := c.change(item, renewLease)
			kind2, in2, w2 := c.change((item+1)%leaseItems, rnd.IntN(leaseChanges))
			c.do(ctx, "TransactWriteItems", object{"TransactItems": []object{{kind1: in1}, {kind2: in2}}}, item, w1, w2)
		default:
			for range 2 { // a refusal tells the version for the second write
				kind, in, w := c.change(item, rnd.IntN(leaseChanges))
				in["ReturnValuesOnConditionCheckFailure"] = "ALL_OLD"
				c.do(ctx, kind+"Item", in, item, w)
			}
		}
	}
}

const (
	takeLease = iota
	renewLease
	checkpointLease
	deleteLease
	leaseChanges
)

func leaseKey(item int) object { return object{"leaseKey": object{"S": strconv.Itoa(item)}} }

// change builds a conditional write. If the item seems to be absent, the write creates it.
func (c *leaseClient) change(item, how int) (kind string, in object, w judge.LeaseWrite) {
	c.writes++
	w = judge.LeaseWrite{Item: item, From: c.known[item], To: c.writes*leaseWriters + int64(c.id)}
	key, to := leaseKey(item), object{"N": fmt.Sprint(w.To)}
	if w.From == 0 {
		key["leaseCounter"] = to
		return "Put", object{"TableName": leaseTable, "Item": key, "ConditionExpression": "attribute_not_exists(leaseKey)"}, w
	}
	values := object{":from": object{"N": fmt.Sprint(w.From)}}
	in = object{"TableName": leaseTable, "Key": key, "ConditionExpression": "leaseCounter = :from", "ExpressionAttributeValues": values}
	more := ""
	switch how {
	case deleteLease:
		w.To = 0
		return "Delete", in, w
	case takeLease:
		more, values[":owner"] = ", leaseOwner = :owner", object{"S": fmt.Sprint("worker-", c.id)}
	case checkpointLease:
		more, values[":state"] = ", checkpointState = :state", object{"S": strings.Repeat("x", checkpointBytes)}
	}
	in["UpdateExpression"], values[":to"] = "SET leaseCounter = :to"+more, to
	return "Update", in, w
}

func (c *leaseClient) scan(ctx context.Context) judge.Outcome {
	return c.do(ctx, "Scan", object{"TableName": leaseTable, "ConsistentRead": true, "ProjectionExpression": "leaseKey, leaseCounter"}, 0)
}

// do makes a call and records it. If the answer has a single item, item is its number.
func (c *leaseClient) do(ctx context.Context, name string, in object, item int, writes ...judge.LeaseWrite) judge.Outcome {
	op := judge.LeaseOp{Called: c.Now(), Writes: writes, Saw: make(map[int]int64)}
	a, outcome := c.callLeases(ctx, c.id, name, in)
	op.Returned, op.Outcome = c.Now(), outcome
	switch {
	case outcome == judge.Unknown:
	case name == "Scan":
		for i := range leaseItems {
			op.Saw[i] = 0
		}
		for _, it := range a.Items {
			op.Saw[it.LeaseKey.S] = it.LeaseCounter.N
		}
	case name == "GetItem", outcome == judge.Refused && len(writes) == 1:
		op.Saw[item] = a.Item.LeaseCounter.N
	case outcome == judge.Acknowledged:
		for _, w := range writes {
			c.known[w.Item] = w.To
		}
	}
	for i, version := range op.Saw {
		c.known[i] = version
	}
	c.rec.mu.Lock()
	defer c.rec.mu.Unlock()
	c.rec.leaseOps = append(c.rec.leaseOps, op)
	return outcome
}

// FinishLeases reads the final leases through every gateway. Call it after StopWriting.
func (l *Load) FinishLeases(ctx context.Context) error {
	if !l.cfg.Leases {
		return nil
	}
	for gateway, endpoint := range l.cfg.Endpoints {
		for c := (&leaseClient{Load: l, id: gateway}); c.scan(ctx) != judge.Acknowledged; {
			if err := wait.For(ctx, 100*time.Millisecond); err != nil {
				return fmt.Errorf("reading the final leases through %s: %w", endpoint, err)
			}
		}
	}
	return nil
}

// LeaseOps returns the calls to the lease store.
func (l *Load) LeaseOps() []judge.LeaseOp {
	l.rec.mu.Lock()
	defer l.rec.mu.Unlock()
	return slices.Clone(l.rec.leaseOps)
}
