package saboteur

import "shardstream/test/harness/mutants"

func ofMappings() []Saboteur {
	const pump, account = "gateway/delivery/mappings/pump/", "admin/lag/mapping_account.go"
	one := func(name, nemesis, rule string, edit mutants.Edit) Saboteur {
		return Saboteur{mutants.Mutant{Name: name, Rule: rule, Edits: []mutants.Edit{edit}}, []string{nemesis}}
	}
	return []Saboteur{
		one("mapping-error-passes", "mapping-update", "a runtime's error is a failure also without its header (E1)",
			mutants.Edit{"gateway/delivery/outcall/function/protocols.go", "!a.followsInvoke() && a.hasRuntimeError()", "false"}),
		one("mapping-half-window", "mapping-update", "a checkpoint stays at the start of an open window (E1)",
			mutants.Edit{pump + "shard.go", "if s.window == nil {", "if true {"}),
		one("mapping-child-first", "mapping-reshard", "a shard waits for its parents (E4)",
			mutants.Edit{pump + "shard.go", "range s.parents {", "range s.parents[:0] {"}),
		one("mapping-update-overlaps", "mapping-update", "new settings wait for a shard's running call (E9)",
			mutants.Edit{pump + "worker.go", "<-previous", ""}),
		one("mapping-successor-overlaps", "mapping-gateways", "a successor waits for the call of a gateway that has stopped (E9)",
			mutants.Edit{pump + "worker.go", "err = s.awaitNotices(ctx)", ""}),
		one("verdict-mapping-loss", "mapping-pause", "a mapping's discards are a finding",
			mutants.Edit{account, "f.discarded.atMs = p.automaticDiscardMs", ""}),
		one("verdict-mapping-standstill", "mapping-standstill", "a mapping that stands still is a finding",
			mutants.Edit{account, ":= n.stalls()", ":= 0, time.Duration(0)"}),
	}
}
