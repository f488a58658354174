package main

import "testing"

func TestRetentionRoutesCheckPermissionsAndDirection(t *testing.T) {
	keys := nodeKeys + "- {access-key: TUNER, secret-key: s, streams: [orders], actions: [Increase*, Decrease*]}\n"
	n := startNode(t, append(withKeys(t, keys), "--stream", "orders:1", "--transition-delay", "0s", "--audit-log=-")...)
	const longer, shorter = "PUT streams/orders/increase-retention", "PUT streams/orders/decrease-retention"
	for _, key := range []string{"VIEWER", "ELSEWHERE"} {
		n.expect(key, longer, `{"retentionHours":87600}`, "403", "IncreaseStreamRetentionPeriod")
		n.expect(key, shorter, `{"retentionHours":2}`, "403", "DecreaseStreamRetentionPeriod")
	}
	n.expect("TUNER", shorter, `{"retentionHours":23}`, "403", "DeleteStream")
	for _, body := range []string{`{}`, `{"retentionHours":-1}`, `{"retentionHours":876001}`} {
		n.expect("ADMIN", longer, body, "400", "from 1 to 876000")
		n.expect("ADMIN", shorter, body, "400", "from 1 to 876000")
	}
	n.expect("TUNER", longer, `{"retentionHours":2}`, "400", "can not be shorter")
	n.expect("TUNER", shorter, `{"retentionHours":87600}`, "400", "can not be longer")
	n.expect("ADMIN", "GET streams", "", `"retentionHours":24`)

	n.expect("TUNER", longer, `{"retentionHours":87600}`, "200")
	n.expect("TUNER", shorter, `{"retentionHours":17520}`, "200")
	n.expect("ADMIN", shorter, `{"retentionHours":2}`, "200")
	n.expect("ADMIN", "GET streams", "", `"retentionHours":2,`)
	n.printed(`console:DecreaseRetention.*orders/retention-hours/2\b`)
}
