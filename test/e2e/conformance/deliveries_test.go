package conformance

import (
	"fmt"
	"slices"
)

// The record operations of queues.

// worker calls the record operations of one queue. path is "Queue" or "DeadLetterQueue".
type worker struct {
	*caller
	queueARN, path string
}

// newWorker creates an ACTIVE queue that delivers all records of the row's stream, each at most twice.
func (c *caller) newWorker(name string) worker {
	c.Helper()
	arn := c.ok("CreateQueue", m{
		"QueueName":               "<S>" + name,
		"StreamConfigurationList": []any{m{"StreamARN": "<ARN>", "StartingPosition": m{"Type": "TRIM_HORIZON"}}},
		"QueueAttributes":         m{"VisibilityTimeoutSeconds": 600, "DeadLetterConfiguration": m{"TargetType": "BUILT_IN", "MaxReceiveCount": 2}},
	})["QueueDescription"].(m)["QueueARN"].(string)
	c.eventually(func() error {
		if status := c.ok("DescribeQueue", m{"QueueARN": arn})["QueueDescription"].(m)["QueueStatus"]; status != "ACTIVE" {
			return fmt.Errorf("the queue is %s", status)
		}
		return nil
	})
	return worker{c, arn, "Queue"}
}

// withWorker returns a row's test that begins with a queue of one record, whose data is "a".
func withWorker(test func(worker)) func(*caller) {
	return func(c *caller) {
		c.empty("CreateStream", m{"StreamName": "<S>", "StreamModeDetails": m{"StreamMode": "ON_DEMAND"}})
		c.active()
		c.put("k", "a")
		test(c.newWorker(""))
	}
}

func (w worker) deadLetters() worker { return worker{w.caller, w.queueARN, "DeadLetterQueue"} }

// receive returns the records of one receive. more holds pairs of name and value.
func (w worker) receive(more ...any) []any {
	w.Helper()
	in := m{"QueueARN": w.queueARN, "WaitTimeSeconds": 20}
	for pair := range slices.Chunk(more, 2) {
		in[pair[0].(string)] = pair[1]
	}
	return w.ok("Receive"+w.path+"Records", in)["QueueRecords"].([]any)
}

// gets receives exactly one record, and returns it.
func (w worker) gets(data string, count int, more ...any) m {
	w.Helper()
	got := w.receive(more...)
	if len(got) != 1 {
		w.Fatalf("received %v, want one record", got)
	}
	w.want("record", m{
		"ReceiptHandle": someText, "RecordId": like(`[0-9a-f]{32}`), "PartitionKey": "k", "Data": []byte(data),
		"ApproximateArrivalTimestamp": aTime, "FirstReceiveTimestamp": aTime, "ReceiveCount": count,
	}, got[0])
	return got[0].(m)
}

// hasNothing checks that a new record is the only visible record. That is faster than an empty receive.
func (w worker) hasNothing() {
	w.Helper()
	w.put("k", "last")
	w.gets("last", 1)
}

// settles sends one entry. The entry must fail with the message, or succeed if the message is empty.
func (w worker) settles(op string, record m, seconds int, message string) {
	w.Helper()
	handle := m{"ReceiptHandle": record["ReceiptHandle"]}
	want := m{"Successful": []any{handle}, "Failed": []any{}}
	if message != "" {
		want = m{"Successful": []any{}, "Failed": []any{with(with(handle, "ErrorCode", invalidArgument), "ErrorMessage", message)}}
	}
	w.gives(fmt.Sprintf(op, w.path), m{"QueueARN": w.queueARN, "Entries": []any{with(handle, "VisibilityTimeoutSeconds", seconds)}}, want)
}

const (
	acknowledgeOp = "Acknowledge%sRecords"
	hideOp        = "Update%sRecordsVisibility"
	restoreOp     = "Restore%sRecords"

	invalidHandle = "The ReceiptHandle is not valid for this queue."
	notInFlight   = "The record is not in flight with this ReceiptHandle."
)

var deliveryRows = []row{
	{"queues 1.5 receive, hide and acknowledge", withWorker(func(w worker) {
		first := w.gets("a", 1, "VisibilityTimeoutSeconds", 0)
		second := w.gets("a", 2)
		w.want("second delivery", some{"RecordId": first["RecordId"], "FirstReceiveTimestamp": first["FirstReceiveTimestamp"]}, second)
		w.settles(hideOp, first, 0, notInFlight)
		w.settles(acknowledgeOp, first, 0, "") // does nothing
		w.settles(hideOp, second, 43000, "")
		w.gives("ReceiveQueueRecords", m{"QueueARN": w.queueARN, "WaitTimeSeconds": 1}, m{"QueueRecords": []any{}})
		w.settles(hideOp, second, 43200, "A record can be hidden for at most 43200 seconds after it was received.")
		w.settles(acknowledgeOp, second, 0, "")
		w.settles(acknowledgeOp, second, 0, "")
		w.settles(hideOp, second, 0, notInFlight)

		w.ok("PutRecords", m{"StreamName": "<S>", "Records": slices.Repeat([]any{m{"PartitionKey": "k", "Data": []byte("b")}}, 14)})
		if three, ten := w.receive("Limit", 3), w.receive(); len(three) != 3 || len(ten) != 10 {
			w.Errorf("received %d and %d records, want 3 and 10", len(three), len(ten))
		}
	})},
	{"queues 1.5 dead letters", withWorker(func(w worker) {
		dead := w.deadLetters()
		bury := func() {
			w.settles(hideOp, w.gets("a", 1), 0, "")
			w.settles(hideOp, w.gets("a", 2), 0, "")
			w.hasNothing()
		}
		bury()
		dead.settles(hideOp, dead.gets("a", 3), 0, "")
		dead.settles(restoreOp, dead.gets("a", 4), 0, "")
		bury()
		letter := dead.gets("a", 3)
		w.settles(acknowledgeOp, letter, 0, invalidHandle)
		dead.settles(acknowledgeOp, letter, 0, "")
		dead.settles(hideOp, letter, 0, notInFlight)
	})},
	{"queues 1.6 handles and ARNs", withWorker(func(w worker) {
		record, other := w.gets("a", 1), w.newWorker("-b")
		w.want("the id in another queue", record["RecordId"], other.gets("a", 1)["RecordId"])
		other.settles(acknowledgeOp, record, 0, invalidHandle)
		w.deadLetters().settles(restoreOp, record, 0, invalidHandle)
		entry := m{"ReceiptHandle": record["ReceiptHandle"]}
		w.gives("AcknowledgeQueueRecords", m{"QueueARN": w.queueARN, "Entries": []any{m{"ReceiptHandle": "x"}, entry}}, m{
			"Successful": []any{entry}, "Failed": []any{m{"ReceiptHandle": "x", "ErrorCode": invalidArgument, "ErrorMessage": invalidHandle}},
		})

		w.empty("DeleteQueue", m{"QueueARN": w.queueARN})
		for _, op := range []string{
			"ReceiveQueueRecords", "ReceiveDeadLetterQueueRecords", "AcknowledgeQueueRecords", "AcknowledgeDeadLetterQueueRecords",
			"UpdateQueueRecordsVisibility", "UpdateDeadLetterQueueRecordsVisibility", "RestoreDeadLetterQueueRecords",
		} {
			in := m{"QueueARN": w.queueARN, "Entries": []any{with(entry, "VisibilityTimeoutSeconds", 0)}}
			w.refusedLike(op, in, notFound, `Queue [a-z0-9]{17} under account \d{12} not found\.`)
		}
	})},
}
